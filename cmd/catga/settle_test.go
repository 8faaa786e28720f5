package main

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
)

// addDeadLetter stores a dead letter directly, and returns its sequence number.
func (s *shop) addDeadLetter(t *testing.T, kind, reason, body string) string {
	t.Helper()
	m := nats.NewMsg("catga.shop.dead." + kind)
	m.Data = []byte(body)
	m.Header.Set("Catga-Dead-Reason", reason)
	return fmt.Sprint(must(must(jetstream.New(s.srv.Conn())).PublishMsg(t.Context(), m)).Sequence)
}

func (s *shop) countDeadLetters(t *testing.T) (count int) {
	t.Helper()
	for _, g := range must(s.nodes["orders-1"].DeadLetters().Groups(t.Context(), cluster.DeadFilter{})) {
		count += g.Count
	}
	return count
}

// An empty or negative value is usually an unset variable or a misunderstanding, and must not select more.
func TestEmptyValuesDoNotWidenCommands(t *testing.T) {
	s := newShop(t)
	job, mail := s.addDeadLetter(t, "job", "failed", "{}"), s.addDeadLetter(t, "mail", "failed", "{}")
	for _, verb := range []string{"drop", "replay"} {
		for want, args := range map[string][]string{
			`positive duration`:     {"--since", "-1s"},
			`--since must be`:       {"--since", "0s", "--kind", "job"},
			`invalid argument ""`:   {"--since", "", "--kind", "job"},
			`--kind is empty`:       {"--kind", "", "--since", "1h"},
			`--cluster is empty`:    {"--cluster", "", "--since", "1h"},
			`argument 1 is empty`:   {"", "--since", "1h"},
			`dead letter 99`:        {job, "99"},
			`dead letter 0`:         {"0"},
			`no dead letters match`: {mail, "--kind", "job"},
		} {
			s.want(t, 2, want, slices.Concat([]string{"dead", verb, "--yes"}, args)...)
		}
	}
	s.want(t, 2, `--per-second must be`, "dead", "replay", job, "--yes", "--per-second", "-5")
	s.want(t, 2, `positive duration`, "dead", "ls", "--since", "-1d")
	s.want(t, 0, `(?s)job.*mail|mail.*job`, "dead", "ls", "--since", "7d")
	if n := s.countDeadLetters(t); n != 2 {
		t.Errorf("%d of 2 dead letters are left", n)
	}
	s.want(t, 0, `^1 message deleted`, "dead", "drop", job, job, "--yes")

	for _, command := range []string{"pause", "resume", "send", "call"} {
		s.want(t, 2, `--node is empty`, command, "job", "--node", "")
	}
	s.want(t, 2, `--node is empty`, "pause", "job", "--node", "orders-1,")
	s.want(t, 2, `--key is empty`, "send", "job", "--key", "")
	s.want(t, 0, `warning: --id is empty`, "send", "job", "--id", "")
	s.want(t, 0, `warning: --after is negative`, "send", "job", "--after", "-1d")
	s.want(t, 2, `is empty`, "remove", "", "--yes")
	s.want(t, 2, `is empty`, "backup", "")
	s.want(t, 2, `is empty`, "restore", "")
	s.want(t, 2, `is empty`, "permissions", "shop", "")
	s.want(t, 2, `invalid number of replicas`, "replicate", "0")
	for _, command := range []string{"ui", "demo"} { // a blank address, so that a regression cannot listen anywhere
		s.want(t, 2, `--addr is empty`, command, "--addr", " ")
	}
}

// onRead calls a function before each read.
type onRead struct {
	io.Reader
	do func()
}

func (r onRead) Read(p []byte) (int, error) {
	r.do()
	return r.Reader.Read(p)
}

func TestDropDeletesOnlyWhatWasConfirmed(t *testing.T) {
	s := newShop(t)
	s.addDeadLetter(t, "job", "failed", "{}")
	var out bytes.Buffer
	root := newRoot()
	root.SetIn(onRead{strings.NewReader("y\r\n"), func() { s.addDeadLetter(t, "job", "failed", "{}") }})
	root.SetOut(&out)
	root.SetErr(&out)
	code := run(t.Context(), root, []string{"dead", "drop", "--kind", "job", "--server", s.url})
	if left := s.countDeadLetters(t); code != 0 || left != 1 || !matches(`1 message of cluster shop .*1 message deleted`, out.String()) {
		t.Errorf("exit code %d, %d dead letters are left: %s", code, left, &out)
	}
}

func TestAmbiguousGroupID(t *testing.T) {
	s := newShop(t)
	reasons := map[string]string{} // by short ID
	for n := 0; ; n++ {
		reason := strings.Map(func(digit rune) rune { return digit - '0' + 'g' }, fmt.Sprint(n)) // digits would be masked
		id := cluster.DeadLetter{Kind: "job", Reason: reason}.Group()
		other, collides := reasons[id[:shortID]]
		if reasons[id[:shortID]] = reason; !collides {
			continue
		}
		s.addDeadLetter(t, "job", reason, "{}")
		s.addDeadLetter(t, "job", other, "{}")
		s.want(t, 2, `matches several groups: use .*`+id, "dead", "drop", id[:shortID], "--yes")
		s.want(t, 0, `^1 message deleted`, "dead", "drop", id, "--yes")
		s.want(t, 0, other, "dead", "show", id[:shortID])
		return
	}
}
