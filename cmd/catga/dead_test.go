package main

import (
	"fmt"
	"strings"
	"testing"
	"unicode"

	"github.com/nats-io/nats.go"
)

func TestDead(t *testing.T) {
	s := newShop(t)
	s.want(t, 0, `^No dead letters.\n$`, "dead", "ls")
	close(s.free)
	s.send(t, "fail: no user 1", "fail: no user 2", "fail: the disk is full")
	s.eventually(t, `job +2 .* no user …\n(.*\n)*To replay a group: catga dead replay`, "dead")
	s.eventually(t, `job +1 .* the disk is full`, "dead")
	s.want(t, 1, `! 3 new dead letters`, "status")
	all := document[[]groupDocument](t, s, 0, "dead", "ls")
	users, disk := all[0].ID[:shortID], all[1].ID[:shortID]
	s.want(t, 1, `(?s)\n    catga dead show `+users+` --server .*    catga dead replay `+disk+` --server `, "doctor")

	s.want(t, 0, `(?s)^\d+  job .*no user \d.*from orders-1, failed on orders-.*"Text":"fail: no user \d"`, "dead", "show", users)
	letter := document[struct {
		Seq    uint64
		Reason string
	}](t, s, 0, "dead", "show", disk)
	if letter.Reason != "the disk is full" {
		t.Errorf("the letter is %+v", letter)
	}
	seq := fmt.Sprint(letter.Seq)
	s.want(t, 0, `^`+seq+`  job`, "dead", "show", seq)
	s.want(t, 2, `there is no group or dead letter ffffff`, "dead", "show", "ffffff")

	server := []string{"--server", s.url}
	if r := catga(t.Context(), "n\n", append(server, "dead", "drop", users)...); r.code != 2 || !strings.Contains(r.err, "nothing was changed") {
		t.Errorf("drop, no: %+v", r)
	}
	if r := catga(t.Context(), "y\n", append(server, "dead", "drop", users)...); r.code != 0 || !strings.Contains(r.out, "2 messages deleted.") {
		t.Errorf("drop, yes: %+v", r)
	}
	s.want(t, 2, `specify groups or sequence numbers`, "dead", "replay")
	s.want(t, 2, `no dead letters match`, "dead", "replay", "--kind", "other")
	s.want(t, 0, `^1 message replayed. Messages that fail again return to the dead letters.\n$`, "dead", "replay", seq, "--yes")
	s.eventually(t, `the disk is full`, "dead")
	if d := document[map[string]int](t, s, 0, "dead", "drop", "--kind", "job", "--since", "1h", "--yes"); d["done"] != 1 || d["left"] != 0 {
		t.Errorf("dropped %v", d)
	}
	s.want(t, 0, `^No dead letters.\n$`, "dead")
}

// Texts of users must not steer a terminal: colors, line breaks, hidden letters and right-to-left marks are only shown.
func TestTextOfUsersStaysText(t *testing.T) {
	s := newShop(t)
	const evil = "<b>\"quoted\"</b> \x1b[2Jשלום \u202etxt\u202c\r\nnext\x07 \u009b31m\u2028end"
	s.join(t, "evil", map[string]string{"zone": evil, "version": evil, "service": evil, evil: evil})
	close(s.free)
	s.send(t, "fail: "+evil)
	// Any program may write dead letters.
	m := nats.NewMsg("catga.shop.dead.job")
	m.Data = []byte(evil)
	for _, name := range []string{"Catga-From", "Catga-Id", "Catga-Dead-Reason", "Catga-Dead-Node", "Catga-Dead-Stack"} {
		m.Header.Set(name, strings.NewReplacer("\r", "", "\n", "").Replace(evil))
	}
	if err := s.srv.Conn().PublishMsg(m); err != nil {
		t.Fatal(err)
	}
	s.eventually(t, `2 new dead letters`, "status")
	groups := document[[]groupDocument](t, s, 0, "dead")
	shown := 0
	check := func(code int, args ...string) {
		t.Helper()
		for _, format := range []string{"table", "json"} {
			r := s.run(t, append(args, "-o", format)...)
			if r.code != code || strings.ContainsFunc(r.out+r.err, func(c rune) bool {
				return c != '\n' && (unicode.IsControl(c) || unicode.In(c, unicode.Cf, unicode.Zl, unicode.Zp))
			}) {
				t.Errorf("catga %v -o %s: exit code %d\n%q", args, format, r.code, r.out+r.err)
			}
			if strings.Contains(r.out, "שלום") {
				shown++
			}
		}
	}
	check(1, "status")
	check(1, "doctor")
	check(0, "nodes")
	check(0, "nodes", "evil")
	check(0, "dead")
	check(2, "dead", "replay", evil)
	check(2, "nodes", evil)
	check(2, "work", evil)
	for _, g := range groups {
		check(0, "dead", "show", g.ID)
	}
	if shown != 10 {
		t.Errorf("the text is in %d outputs", shown)
	}
}
