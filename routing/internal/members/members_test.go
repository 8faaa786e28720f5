package members

import (
	"strings"
	"testing"

	"github.com/catga/catga-go/internal/policy/selector"
)

// view makes a view from "id state kind,kind zone", one member for each word list.
func view(before *View, members ...string) *View {
	var all []Member
	for _, text := range members {
		f := strings.Fields(text + " alive k z")
		m := Member{ID: f[0], Token: "token-of-" + f[0], Metadata: map[string]string{}}
		if len(strings.Fields(text)) > 1 {
			m.State = map[string]State{"alive": Alive, "leaving": Leaving, "left": Left, "lost": Lost}[f[1]]
		}
		m.Kinds = []string{"k"}
		if w := strings.Fields(text); len(w) > 2 {
			m.Kinds = strings.Split(w[2], ",")
		}
		if w := strings.Fields(text); len(w) > 3 {
			m.Metadata["zone"] = w[3]
		}
		all = append(all, m)
	}
	return before.Next(all, true)
}

func TestPick(t *testing.T) {
	for name, c := range map[string]struct {
		members []string
		choice  Criteria
		tried   []string
		want    string // nodes that are chosen, in turn
	}{
		"in turn":                         {[]string{"a", "b", "c"}, Criteria{}, nil, "b c a b"},
		"this node last":                  {[]string{"a", "b", "c"}, Criteria{Self: "b"}, nil, "c a c a"},
		"this node if there is no other":  {[]string{"a", "b lost", "c left"}, Criteria{Self: "a"}, nil, "a a a a"},
		"this node first":                 {[]string{"a", "b", "c"}, Criteria{Self: "b", Policy: LocalFirst}, nil, "b b b b"},
		"this node does not handle it":    {[]string{"a", "b alive l", "c"}, Criteria{Self: "b", Policy: LocalFirst}, nil, "c a c a"},
		"a leaving node is a last resort": {[]string{"a leaving", "b"}, Criteria{Self: "b"}, nil, "b b b b"},
		"a leaving node if there is no other": {
			[]string{"a leaving", "b"}, Criteria{}, []string{"token-of-b"}, "a a a a",
		},
		"a node that was tried is not chosen": {[]string{"a", "b", "c"}, Criteria{}, []string{"token-of-b"}, "c a c a"},
		"all were tried":                      {[]string{"a"}, Criteria{}, []string{"token-of-a"}, ""},
		"no node handles the kind":            {[]string{"a alive l"}, Criteria{}, nil, ""},
		"a selector":                          {[]string{"a alive k z1", "b alive k z2", "c alive k z2"}, Criteria{Where: selector.Parse("zone=z2")}, nil, "c b c b"},
		"a selector matches no node":          {[]string{"a alive k z1"}, Criteria{Where: selector.Parse("zone=z2")}, nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			v := view(nil, c.members...)
			c.choice.Kind = "k"
			var got []string
			for range 4 {
				if m, ok := v.Pick(c.choice, c.tried...); ok {
					got = append(got, m.ID)
				}
				v = view(v, c.members...) // turns go on in the next view
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("chosen %v, want %s", got, c.want)
			}
		})
	}
}

func TestLeastBusyAvoidsTheBusyNode(t *testing.T) {
	v := view(nil, "a", "b")
	a, _ := v.Member("a")
	a.PendingCalls.Add(5)
	v = view(v, "a", "b")
	for range 20 {
		if m, _ := v.Pick(Criteria{Kind: "k", Policy: LeastBusy}); m.ID != "b" {
			t.Fatal("the busy node was chosen")
		}
	}
}

func TestStateOfAnIncarnation(t *testing.T) {
	v := view(nil, "a", "b leaving", "c left", "d lost")
	for _, c := range []struct {
		id, token string
		want      State
	}{
		{"a", "token-of-a", Alive},
		{"b", "token-of-b", Leaving},
		{"c", "token-of-c", Left},
		{"d", "token-of-d", Lost},
		{"a", "an earlier one", Lost},
		{"e", "forgotten", Lost},
	} {
		if got := v.State(c.id, c.token); got != c.want {
			t.Errorf("%s %s: %v, want %v", c.id, c.token, got, c.want)
		}
	}
	if !v.KnowsKind("k") || v.KnowsKind("l") || len(v.kinds) != 1 || len(v.Handlers("k")) == 0 {
		t.Error("the kinds are wrong")
	}
}

// Most calls choose a node, so this allocates nothing.
func TestPickDoesNotAllocate(t *testing.T) {
	v := view(nil, "a", "b", "c")
	if n := testing.AllocsPerRun(100, func() { v.Pick(Criteria{Kind: "k", Self: "a"}) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
