package recovery

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/catga/catga-go/internal/policy/flow"
	"github.com/catga/catga-go/kvregistry"
	"github.com/catga/catga-go/routing/internal/members"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

func member(id string, incarnation int, state members.State, kinds ...string) members.Member {
	return members.Member{ID: id, Token: fmt.Sprint(incarnation), Kinds: kinds, Mail: kvregistry.MailKeep, State: state}
}

func view(all []members.Member) *members.View {
	var none *members.View
	return none.Next(all, true)
}

func TestAnyMemberEnded(t *testing.T) {
	a, b := member("a", 1, members.Alive), member("b", 2, members.Alive)
	lost, left := member("b", 2, members.Lost), member("b", 2, members.Left)
	unresponsive, retired := b, left
	unresponsive.IsUnresponsive = true
	retired.Retired = true
	for name, test := range map[string]struct {
		before, now []members.Member
		want        bool
	}{
		"a node joins":                     {[]members.Member{a}, []members.Member{a, b}, false},
		"a node is lost":                   {[]members.Member{a, b}, []members.Member{a, lost}, true},
		"it was lost before":               {[]members.Member{a, lost}, []members.Member{a, lost}, false},
		"a node is unresponsive":           {[]members.Member{a, b}, []members.Member{a, unresponsive}, true},
		"it was unresponsive before":       {[]members.Member{a, unresponsive}, []members.Member{a, unresponsive}, false},
		"a node is retired":                {[]members.Member{a, left}, []members.Member{a, retired}, true},
		"it was retired before":            {[]members.Member{a, retired}, []members.Member{a, retired}, false},
		"a node joins and is lost":         {[]members.Member{a}, []members.Member{a, lost}, true},
		"a node joins and is unresponsive": {[]members.Member{a}, []members.Member{a, unresponsive}, true},
		"a node restarts and leaves again": {[]members.Member{a, left}, []members.Member{a, member("b", 3, members.Left)}, true},
	} {
		if got := anyMemberEnded(view(test.before), view(test.now)); got != test.want {
			t.Errorf("%s: %v, want %v", name, got, test.want)
		}
	}
}

func TestReleases(t *testing.T) {
	a, b := member("a", 1, members.Alive, "k", "l"), member("b", 2, members.Alive, "k")
	c := member("c", 3, members.Alive, "k", "l")
	lost, left := member("c", 3, members.Lost, "k", "l"), member("c", 3, members.Left, "k", "l")
	foreign := member("a", 1, members.Alive, "k")
	foreign.Mail = ""
	unresponsive := c
	unresponsive.IsUnresponsive = true
	limiting := a
	limiting.Limits = map[string]string{"l": flow.KindLimit{Concurrency: 1}.Encode()}
	restarted := member("c", 5, members.Alive, "new")
	restarted.Predecessors = []kvregistry.Member{{Token: c.Token, Kinds: c.Kinds}}
	for name, test := range map[string]struct {
		before, now []members.Member
		want        []string // by all nodes of now together
	}{
		"nobody ends":                               {[]members.Member{a, b, c}, []members.Member{a, b, c}, nil},
		"a node is lost":                            {[]members.Member{a, b, c}, []members.Member{a, b, lost}, []string{"k", "l"}},
		"a leaving node is lost":                    {[]members.Member{a, b, member("c", 3, members.Leaving, "k")}, []members.Member{a, b, lost}, []string{"k"}},
		"a node is unresponsive":                    {[]members.Member{a, b, c}, []members.Member{a, b, unresponsive}, []string{"k", "l"}},
		"and then lost":                             {[]members.Member{a, b, unresponsive}, []members.Member{a, b, lost}, nil},
		"a limited kind waits":                      {[]members.Member{limiting, c}, []members.Member{limiting, unresponsive}, []string{"k"}},
		"until the node is lost":                    {[]members.Member{limiting, unresponsive}, []members.Member{limiting, lost}, []string{"l"}},
		"it waits for a replaced node too":          {[]members.Member{limiting, c}, []members.Member{limiting, restarted}, []string{"k"}},
		"a node leaves":                             {[]members.Member{a, b, c}, []members.Member{a, b, left}, nil},
		"it was known before":                       {[]members.Member{a, b, lost}, []members.Member{a, b, lost}, nil},
		"two are lost with the same kinds":          {[]members.Member{a, b, c, member("d", 4, members.Alive, "k")}, []members.Member{a, b, lost, member("d", 4, members.Lost, "k")}, []string{"k", "l"}},
		"a program without this library remains":    {[]members.Member{foreign, c}, []members.Member{foreign, lost}, nil},
		"nobody else handles the kinds":             {[]members.Member{member("a", 1, members.Alive, "x"), c}, []members.Member{member("a", 1, members.Alive, "x"), lost}, nil},
		"a successor has registered":                {[]members.Member{a, b, c}, []members.Member{a, b, member("c", 5, members.Alive, "new")}, []string{"k", "l"}},
		"a successor registers after the node left": {[]members.Member{a, b, left}, []members.Member{a, b, member("c", 5, members.Alive, "k")}, nil},
		"the record has vanished":                   {[]members.Member{a, b, c}, []members.Member{a, b}, []string{"k", "l"}},
		"a leaving node is not in charge":           {[]members.Member{member("a", 1, members.Leaving, "k"), c}, []members.Member{member("a", 1, members.Leaving, "k"), lost}, nil},
		"a new node does not know who was there":    {[]members.Member{b, c}, []members.Member{member("a", 9, members.Alive, "l"), b, lost}, []string{"k"}},
		"a node starts beside others":               {nil, []members.Member{a, b, lost}, []string{"l"}}, // nobody else handles l
		"a node starts alone, like its old one":     {nil, []members.Member{c}, []string{"k", "l"}},
		"a node starts and sees those that ended":   {nil, []members.Member{member("a", 1, members.Alive, "x"), lost}, []string{"x"}},
	} {
		var before *members.View
		if test.before != nil {
			before = view(test.before)
		}
		var got []string
		for _, m := range test.now {
			if !m.State.Ended() {
				got = append(got, kindsToRelease(before, view(test.now), m.ID)...)
			}
		}
		if slices.Sort(got); !slices.Equal(got, test.want) {
			t.Errorf("%s: %v, want %v", name, got, test.want)
		}
	}
}

func TestTasks(t *testing.T) {
	node := func(state members.State, mail kvregistry.MailPolicy) members.Member {
		return members.Member{ID: "n", Mail: mail, Kinds: []string{"k"}, State: state}
	}
	mailbox := msgstore.Contents{Mailboxes: map[string]bool{"n": false}}
	chosen := msgstore.Contents{Mailboxes: map[string]bool{"n": true}}
	work := msgstore.Contents{Work: map[string]bool{"k": true}}
	for name, test := range map[string]struct {
		all    []members.Member
		stored msgstore.Contents
		want   task // the zero task: nothing
	}{
		"a living node":                         {[]members.Member{node(members.Alive, kvregistry.MailReroute)}, chosen, task{}},
		"a leaving node":                        {[]members.Member{node(members.Leaving, kvregistry.MailReroute)}, chosen, task{}},
		"a lost node keeps its mailbox":         {[]members.Member{node(members.Lost, kvregistry.MailKeep)}, mailbox, task{}},
		"but not what selectors have sent":      {[]members.Member{node(members.Lost, kvregistry.MailKeep)}, chosen, task{node: "n", policy: kvregistry.MailKeep}},
		"the mailbox of a lost node moves":      {[]members.Member{node(members.Lost, kvregistry.MailReroute)}, mailbox, task{node: "n", policy: kvregistry.MailReroute}},
		"the mailbox of a node that left moves": {[]members.Member{node(members.Left, kvregistry.MailReroute)}, mailbox, task{node: "n", policy: kvregistry.MailReroute}},
		"its messages become dead letters":      {[]members.Member{node(members.Lost, kvregistry.MailDeadLetter)}, mailbox, task{node: "n", policy: kvregistry.MailDeadLetter}},
		"a mailbox without a record":            {nil, mailbox, task{node: "n", policy: kvregistry.MailDeadLetter, expired: true}},
		"work that a living node handles":       {[]members.Member{node(members.Alive, kvregistry.MailKeep)}, work, task{}},
		"work that a lost node handled":         {[]members.Member{node(members.Lost, kvregistry.MailKeep)}, work, task{}},
		"work that nobody handles":              {[]members.Member{member("m", 1, members.Alive, "l")}, work, task{kind: "k", expired: true}},
	} {
		want := map[task]bool{test.want: true}
		delete(want, task{})
		if got := planTasks(view(test.all), test.stored); !maps.Equal(got, want) {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
}

func TestTurn(t *testing.T) {
	all := []members.Member{
		member("a", 1, members.Alive, "k"), member("b", 2, members.Alive, "k", "l"), member("c", 3, members.Alive, "k"),
		member("d", 4, members.Alive), member("e", 5, members.Leaving, "k", "m"),
	}
	everybody := func(*members.Member) bool { return true }
	for kind, want := range map[string]string{"l": "b", "m": "", "x": ""} {
		if got := pickReleaser(view(all), kind, everybody); got != want {
			t.Errorf("%s: %q, want %q", kind, got, want)
		}
	}
	first := pickReleaser(view(all), "k", everybody)
	for _, m := range all {
		got := pickReleaser(view(all), "k", func(other *members.Member) bool { return other.ID != m.ID })
		if (got != first) != (m.ID == first) || !slices.Contains([]string{"a", "b", "c"}, got) {
			t.Errorf("it is the turn of %q and, without %s, of %q", first, m.ID, got)
		}
	}
}
