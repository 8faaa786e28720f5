//go:build long

package faults_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

// A job fails for good and becomes a dead letter. Then someone deletes the stream
// that held the job, and the nodes create it again. The next job fails as well and
// is a dead letter, too, whatever its sequence number is.
func TestDeadLetterAfterAStreamWasDeleted(t *testing.T) {
	t.Parallel()
	nc := dial(t, memory(t))
	node := joinOver(t, nc, "a", func(context.Context, *cluster.Msg[job]) error {
		return cluster.Permanent(errors.New("this job cannot be done"))
	})
	letters := func() (all []cluster.DeadLetter) {
		for l, err := range node.DeadLetters().List(t.Context(), "") {
			must(t, err)
			all = append(all, l)
		}
		return all
	}
	send := func() bool { return node.Send(t.Context(), cluster.Any(), job{}) == nil }
	await(t, "the first job is stored", send)
	await(t, "there is one dead letter", func() bool { return len(letters()) == 1 })

	js, err := jetstream.New(nc)
	must(t, err)
	stream, err := js.StreamNameBySubject(t.Context(), letters()[0].Subject)
	must(t, err)
	must(t, js.DeleteStream(t.Context(), stream))
	await(t, "the second job is stored", send)
	if !within(20*time.Second, func() bool { return len(letters()) == 2 }) {
		natstest.Violationf(t, "2 jobs failed, there are %d dead letters", len(letters()))
	}
}

// A program in the same account sees one message of a node. It stores messages of
// its own under the ids that the node would use next if it counted them up. Then
// the node sends 20 jobs, and all of them are handled.
func TestIDsOfMessagesCannotBeGuessed(t *testing.T) {
	t.Parallel()
	url := memory(t)
	var ran runs
	node := join(t, url, "a", ran.handle)

	other := dial(t, url)
	seen := make(chan *nats.Msg, 1)
	_, err := other.Subscribe(">", func(m *nats.Msg) {
		if m.Header.Get(nats.MsgIdHdr) != "" {
			select {
			case seen <- m:
			default:
			}
		}
	})
	must(t, err)
	must(t, other.Flush())
	must(t, node.Send(t.Context(), cluster.Any(), job{}))
	m := <-seen
	id := regexp.MustCompile(`^(.*?)(\d*)([^\d]*)$`).FindStringSubmatch(m.Header.Get(nats.MsgIdHdr))
	last, _ := strconv.ParseUint(id[2], 10, 64) // 0 if there is no number
	for i := range uint64(50) {
		must(t, other.PublishMsg(&nats.Msg{Subject: m.Subject, Data: []byte("{}"), Header: nats.Header{
			nats.MsgIdHdr: {id[1] + strconv.FormatUint(last+i, 10) + id[3]},
		}}))
	}
	must(t, other.Flush())

	const n = 20
	for i := range n {
		must(t, node.Send(t.Context(), cluster.Any(), job{ID: fmt.Sprint("job-", i)}))
	}
	if !within(5*time.Second, func() bool { return ran.atLeast(1, "job", n) == n }) {
		natstest.Violationf(t, "%d of %d jobs were lost", n-ran.atLeast(1, "job", n), n)
	}
}

// A node handles 100 delayed messages with ids. Messages for a node that is away
// wait in the same file of the NATS server. The server is killed and has some of
// its messages again when it is back. The ids can still be used for new messages.
func TestIDsAreFreeAfterAServerWasKilled(t *testing.T) {
	t.Parallel()
	const n, others = 100, 1500
	server := natstest.Start(t, natstest.ConfigText("jetstream { sync_interval: 2s }")) // the default is 2 minutes
	var ran runs
	node := join(t, server.URL(), "a", ran.handle)
	away := dial(t, server.URL())
	joinOver(t, away, "away", ran.handle)
	away.Close()

	body := make([]byte, 4000)
	remind := func(name string, after time.Duration) (refused int) {
		for i := range n {
			err := node.Send(t.Context(), cluster.To("a"), job{ID: fmt.Sprintf("%s-%d", name, i), Body: body},
				cluster.After(after), cluster.ID(fmt.Sprint("reminder-", i)))
			if errors.Is(err, cluster.ErrDuplicate) {
				refused++
			} else {
				must(t, err)
			}
		}
		return refused
	}
	batch := func(to string, n int) {
		jobs := make([]cluster.Message, n)
		for i := range jobs {
			jobs[i] = job{ID: fmt.Sprintf("to-%s-%d", to, i), Body: body}
		}
		must(t, node.SendBatch(t.Context(), cluster.To(to), jobs))
	}
	remind("first", 3*time.Second)
	batch("away", 700) // the rest of the first file, which has 4 MB
	await(t, "the first messages are handled", func() bool { return ran.atLeast(1, "first", n) == n })
	batch("a", others) // the next two files
	await(t, "the other messages are handled", func() bool { return ran.atLeast(1, "to-a", others) == others })

	server.Stop(t) // in order: the server writes an index
	server.Restart(t)
	pass(8 * time.Second) // the server compacts its files
	batch("a", 1)         // the index is out of date
	server.Kill()
	server.Restart(t)

	if refused := remind("second", time.Second); refused > 0 {
		t.Errorf("%d of %d ids are refused as duplicates", refused, n)
	}
	if !within(15*time.Second, func() bool { return ran.atLeast(1, "second", n) == n }) {
		natstest.Violationf(t, "%d of %d messages were handled", ran.atLeast(1, "second", n), n)
	}
}

// The clock of one sender is an hour behind the clock of the NATS server, the clock
// of another one is an hour ahead. Both send a message with a delay of three
// seconds, and both are delivered after three seconds. (No clock is changed here: a
// proxy changes all times in what passes between the nodes and the server.)
func TestDelaysGoByTheClockOfTheServer(t *testing.T) {
	t.Parallel()
	const delay, most = 3 * time.Second, 15 * time.Second
	url := memory(t)
	var ran runs
	join(t, url, "receiver", ran.handle)
	for id, off := range map[string]time.Duration{"behind": -time.Hour, "ahead": time.Hour} {
		proxy := natstest.NewProxyWith(t, natstest.ProxyConfig{
			Route: func() string { return url },
			Rewrite: func(toServer bool, data []byte) []byte {
				if toServer {
					return shift(data, off)
				}
				return shift(data, -off)
			},
		})
		sender := join(t, proxy.URL(), id, nil)
		await(t, "the sender sees the receiver", func() bool { return sees(sender, "receiver") })
		begin := time.Now()
		must(t, sender.Send(t.Context(), cluster.Any(), job{ID: id}, cluster.After(delay)))
		within(most, func() bool { return ran.of(id) > 0 })
		if took := time.Since(begin); took < delay-100*time.Millisecond || took >= most {
			t.Errorf("clock %s: a delay of %v took %v", id, delay, took.Round(100*time.Millisecond))
		}
	}
}

// times matches a date with its hour, and nanoseconds since 1970.
var times = regexp.MustCompile(`\b\d{4}-\d\d-\d\dT\d\d:|\b[12]\d{18}\b`)

// shift moves all times in data, which keeps its length.
func shift(data []byte, by time.Duration) []byte {
	return times.ReplaceAllFunc(data, func(b []byte) []byte {
		const hour = "2006-01-02T15:"
		if t, err := time.Parse(hour, string(b)); err == nil {
			return t.Add(by).AppendFormat(nil, hour)
		}
		ns, err := strconv.ParseInt(string(b), 10, 64)
		if err != nil {
			return bytes.Clone(b)
		}
		return strconv.AppendInt(nil, ns+int64(by), 10)
	})
}

// A message with an id waits for its time. A second one with the same id replaces
// it, so a reminder can be moved.
func TestSecondDelayedMessageReplacesTheFirst(t *testing.T) {
	t.Parallel()
	var ran runs
	node := join(t, memory(t), "a", ran.handle)
	for _, m := range []struct {
		id    string
		after time.Duration
	}{{"first", 2 * time.Second}, {"second", time.Hour}, {"third", 3 * time.Second}} {
		must(t, node.Send(t.Context(), cluster.To("a"), job{ID: m.id}, cluster.After(m.after), cluster.ID("reminder")))
	}
	await(t, "the last message is handled", func() bool { return ran.of("third") > 0 })
	if ran.of("first")+ran.of("second") > 0 || ran.of("third") != 1 {
		natstest.Violationf(t, "the messages ran %d, %d and %d times, want the last one once", ran.of("first"), ran.of("second"), ran.of("third"))
	}
	if err := node.Cancel(t.Context(), "reminder"); !errors.Is(err, cluster.ErrNotDelayed) {
		t.Errorf("something still waits: %v", err)
	}
}

// A node broadcasts a message of a kind that no node handles. That is an error, as
// it is for one target.
func TestBroadcastToNobody(t *testing.T) {
	t.Parallel()
	node := join(t, memory(t), "a", nil)
	if err := node.Broadcast(t.Context(), job{}); !errors.Is(err, cluster.ErrNotDelivered) || !errors.Is(err, cluster.ErrNoHandler) {
		t.Errorf("Broadcast returned %v", err)
	}
}
