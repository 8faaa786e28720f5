package queue_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/kvregistry"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// What a living node does not handle goes by its policy, too. It is not kept forever.
func TestMailOfAnotherKind(t *testing.T) {
	url := natstest.Start(t).URL()
	old := strconv.FormatInt(time.Now().Add(-73*time.Hour).UnixMilli(), 10)
	for name, c := range map[string]struct {
		mail   kvregistry.MailPolicy
		to     msgstore.Target
		header nats.Header
		want   string // the subject where the message is stored next begins with this
	}{
		"keep":                              {kvregistry.MailKeep, msgstore.Node("n"), nil, "later.MAIL."},
		"keep, and it is old":               {kvregistry.MailKeep, msgstore.Node("n"), nats.Header{"Catga-Sent": {old}}, "dead.other"},
		"move":                              {kvregistry.MailReroute, msgstore.Node("n"), nil, "work.other"},
		"dead letter":                       {kvregistry.MailDeadLetter, msgstore.Node("n"), nil, "dead.other"},
		"a selector chose it":               {kvregistry.MailDeadLetter, msgstore.Chosen("n"), nats.Header{"Select": {"b"}}, "node.b.-.other"},
		"a selector chooses no other":       {kvregistry.MailReroute, msgstore.Chosen("n"), nil, "later.MAIL."},
		"the retry of a selected broadcast": {kvregistry.MailDeadLetter, msgstore.Node("n"), nats.Header{"Select": {"b"}}, "dead.other"},
	} {
		t.Run(name, func(t *testing.T) {
			var none runs
			q := start(t, url, config{Node: "n", Mail: c.mail, Choose: func(_ string, h nats.Header) (string, bool) {
				return h.Get("Select"), h.Get("Select") != ""
			}}, none.kind())
			defer q.Close()
			nc := natstest.Dial(t, url)
			next := must(nc.SubscribeSync("catga.test.>"))
			if err := nc.Flush(); err != nil {
				t.Fatal(err)
			}
			if err := q.Send(t.Context(), msgstore.Message{To: c.to, Kind: "other", ID: name, Header: c.header}); err != nil {
				t.Fatal(err)
			}
			for {
				m, err := next.NextMsg(10 * time.Second)
				if err != nil {
					t.Fatal(err)
				}
				subject := strings.Replace(strings.TrimPrefix(m.Subject, "catga.test."), "catga_test_", "", 1)
				if m.Header.Get("Catga-Id") != name || subject == string(c.to)+".other" {
					continue
				}
				if !strings.HasPrefix(subject, c.want) {
					t.Errorf("it is at %s, want %s", subject, c.want)
				}
				return
			}
		})
	}
}
