package read

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natstest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// createStream creates the stream S for the subjects s.>, with direct gets.
func createStream(t *testing.T, nc *nats.Conn, c jetstream.StreamConfig) (jetstream.JetStream, jetstream.Stream) {
	t.Helper()
	js, err := jetstream.New(nc)
	must(t, err)
	c.Name, c.Subjects, c.AllowDirect = "S", []string{"s.>"}, true
	return js, natstest.CreateStream(t, js, c)
}

// fillStream stores 30 messages, alternately under s.a and s.b, removes some, and returns the sequences of the rest.
func fillStream(t *testing.T, js jetstream.JetStream, s jetstream.Stream) (seqs []uint64) {
	t.Helper()
	for i := range 30 {
		ack, err := js.Publish(t.Context(), "s."+string("ab"[i%2]), []byte("x"))
		must(t, err)
		if i%7 == 3 || i%7 == 4 {
			must(t, s.DeleteMsg(t.Context(), ack.Sequence))
		} else {
			seqs = append(seqs, ack.Sequence)
		}
	}
	return seqs
}

// readInEveryWay fails unless each kind of read finds exactly the given sequences in S.
func readInEveryWay(ctx context.Context, nc *nats.Conn, want []uint64) (err error) {
	got := map[string][]uint64{}
	add := func(way string, failure error, messages ...Message) {
		err = errors.Join(err, failure)
		for _, m := range messages {
			got[way] = append(got[way], m.Seq)
		}
	}
	for m, err := range All(ctx, nc, "S", Query{Seq: 1, NextBySubj: ">", Batch: 8}) {
		add("All", err, m)
	}
	for next := uint64(1); ; {
		page, err := Page(ctx, nc, "S", Query{Seq: next, NextBySubj: ">", Batch: 8})
		if add("Page", err, page...); len(page) == 0 {
			break
		}
		next = page[len(page)-1].Seq + 1
	}
	last := want[len(want)-1]
	for seq := uint64(1); seq <= last; seq++ {
		if m, ok, err := Find(ctx, nc, "S", seq); ok || err != nil {
			add("Find", err, m)
		}
	}
	all, rangeErr := GetRange(ctx, nc, "S", 1, int(last)+2)
	add("GetRange", rangeErr, all...)
	each, eachErr := NextEach(ctx, nc, "S", want)
	add("NextEach", eachErr, each...)
	for _, way := range []string{"All", "Page", "Find", "GetRange", "NextEach"} {
		if !slices.Equal(got[way], want) {
			err = errors.Join(err, fmt.Errorf("%s found %v, want %v", way, got[way], want))
		}
	}
	n, _, countErr := Count(ctx, nc, "S", Query{Seq: 1, NextBySubj: ">"})
	if n != len(want) {
		err = errors.Join(err, fmt.Errorf("Count returned %d, want %d", n, len(want)))
	}
	return errors.Join(err, countErr)
}

// A mirror answers the direct gets of its origin. It lacks the other subjects, and keeps what the origin has removed.
func TestReadsIgnoreMirrors(t *testing.T) {
	for name, c := range map[string]struct {
		filter       string
		originSleeps bool
	}{
		"partial":                 {filter: "s.b"},
		"empty":                   {filter: "s.none"},
		"only the mirror answers": {filter: "s.b", originSleeps: true},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.Bubble(t, func(t *testing.T) {
				nc := natstest.Memory(t).Dial(t)
				js, s := createStream(t, nc, jetstream.StreamConfig{Storage: jetstream.MemoryStorage})
				_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{
					Name: "M", Storage: jetstream.MemoryStorage, Mirror: &jetstream.StreamSource{Name: "S", FilterSubject: c.filter},
				})
				must(t, err)
				time.Sleep(5 * time.Second) // The mirror begins to answer.
				want := fillStream(t, js, s)
				if c.originSleeps {
					config := s.CachedInfo().Config
					config.AllowDirect = false
					_, err = js.UpdateStream(t.Context(), config)
					must(t, err)
				}
				for range 10 {
					must(t, readInEveryWay(t.Context(), nc, want))
				}
			})
		})
	}
}

// A subscriber that ignores two requests out of three stands for replicas whose machines have fallen silent.
func TestSilentReplicaCostsMilliseconds(t *testing.T) {
	// A server with a domain may be a leaf node, so readers do not take it for the only one.
	nc := natstest.Dial(t, natstest.Start(t, natstest.ConfigText("jetstream { domain: hub }")).URL())
	js, s := createStream(t, nc, jetstream.StreamConfig{Storage: jetstream.MemoryStorage})
	want := fillStream(t, js, s)
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "LOSSY", Storage: jetstream.MemoryStorage})
	must(t, err)
	var requests atomic.Int64
	_, err = nc.Subscribe("$JS.API.DIRECT.GET.LOSSY", func(m *nats.Msg) {
		if requests.Add(1)%3 != 0 {
			return
		}
		if reply, err := nc.Request("$JS.API.DIRECT.GET.S", m.Data, time.Minute); err == nil {
			reply.Subject = m.Reply
			reply.Header.Set(jetstream.StreamHeader, "LOSSY")
			_ = nc.PublishMsg(reply)
		}
	})
	must(t, err)
	readerOf(nc, "LOSSY").updateFacts(func(o *streamFacts) {
		o.lossyUntil = time.Now().Add(time.Hour)
		o.slowUntil = o.lossyUntil // On a busy machine, a lookup would reveal that the stream itself allows no direct gets.
	})
	start := time.Now()
	for range 10 {
		found, err := NextEach(t.Context(), nc, "LOSSY", want)
		if err != nil || !slices.EqualFunc(found, want, func(m Message, seq uint64) bool { return m.Seq == seq }) {
			t.Fatalf("found %v: %v", found, err)
		}
	}
	if took := time.Since(start); took > 5*natsio.RequestTimeout {
		natstest.Latef(t, "%d requests took %v", requests.Load(), took)
	}
}

// Behind a leaf node, a direct get that nobody listens to is never answered.
func TestReadsAcrossLeafNodeWithoutDirectGets(t *testing.T) {
	addr := natstest.Addrs(t, 1)[0]
	hub := natstest.Start(t, natstest.ConfigText(fmt.Sprintf("jetstream { domain: hub }\nleafnodes { listen: %q }", addr)))
	js, err := jetstream.New(natstest.Dial(t, hub.URL()))
	must(t, err)
	s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}})
	must(t, err)
	want := fillStream(t, js, s)
	nc := dialLeafOf(t, addr)
	natstest.Eventually(t, "the hub answers", func() bool {
		_, err := nc.Request("$JS.API.STREAM.INFO.S", nil, 100*time.Millisecond)
		return err == nil
	})
	must(t, readInEveryWay(t.Context(), nc, want))
	if _, _, err := Get(t.Context(), nc, "MISSING", Query{Seq: 1}); !errors.Is(err, jetstream.ErrStreamNotFound) {
		t.Errorf("a missing stream: %v", err)
	}
	if err := CheckLargeRead(t.Context(), nc, "S", 1); !errors.Is(err, natsio.ErrDiffers) {
		t.Errorf("a message that would disconnect the leaf node: %v", err)
	}
}

// A job's record is small until it gets its result. A read that asked the leader for it just then closed the leaf node's
// connection.
func TestReadsAcrossLeafNodeWhileAMessageGrows(t *testing.T) {
	addr := natstest.Addrs(t, 1)[0]
	hub := natstest.Start(t, natstest.ConfigText(
		fmt.Sprintf("max_payload: 64KB\njetstream { domain: hub }\nleafnodes { listen: %q }", addr)))
	js, err := jetstream.New(natstest.Dial(t, hub.URL()))
	must(t, err)
	_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{
		Name: "S", Subjects: []string{"s.*"}, AllowDirect: true, MaxMsgsPerSubject: 1, Storage: jetstream.MemoryStorage,
	})
	must(t, err)
	nc := dialLeafOf(t, addr)
	natstest.Eventually(t, "the hub answers", func() bool {
		_, err := nc.Request("$JS.API.STREAM.INFO.S", nil, 100*time.Millisecond)
		return err == nil
	})
	const large = 60 << 10
	for i := range 200 {
		subject := fmt.Sprint("s.", i)
		if i%2 == 0 { // The other subjects are empty until they get the large message.
			_, err = js.Publish(t.Context(), subject, nil)
			must(t, err)
		}
		written := make(chan error, 1)
		go func() {
			_, err := js.Publish(t.Context(), subject, make([]byte, large))
			written <- err
		}()
		for m := (Message{}); len(m.Data) != large && err == nil; {
			m, _, err = Get(t.Context(), nc, "S", Query{LastBySubj: subject})
		}
		must(t, errors.Join(err, <-written))
	}
}

// dialLeafOf connects to a new leaf node that uses the JetStream of its hub.
func dialLeafOf(t *testing.T, hub string) *nats.Conn {
	t.Helper()
	remote, err := url.Parse("nats-leaf://" + hub)
	must(t, err)
	leaf, err := server.NewServer(&server.Options{
		DontListen: true, NoSigs: true, MaxPayload: 64 << 10, JsAccDefaultDomain: map[string]string{"$G": "hub"},
		LeafNode: server.LeafNodeOpts{Remotes: []*server.RemoteLeafOpts{{URLs: []*url.URL{remote}}}},
	})
	must(t, err)
	leaf.Start()
	t.Cleanup(leaf.Shutdown)
	natstest.Eventually(t, "the leaf node connects", func() bool { return leaf.NumLeafNodes() == 1 })
	return natstest.Dial(t, "", nats.InProcessServer(leaf))
}

// Hedged requests that were only slow are all answered in the end, and the surplus replies arrive together.
func TestSurplusRepliesAreNoSlowConsumer(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		nc := natstest.Memory(t).Dial(t)
		js, s := createStream(t, nc, jetstream.StreamConfig{Storage: jetstream.MemoryStorage})
		fillStream(t, js, s)
		x := newExchange(readerOf(nc, "S"), []Query{{Seq: 1, NextBySubj: ">", Batch: 8}})
		defer x.unsubscribe()
		for range 10 {
			must(t, x.sendOutstanding())
		}
		synctest.Wait()
		must(t, x.run(t.Context()))
		if got := len(x.requests[0].messages); got != 8 || nc.LastError() != nil {
			t.Errorf("the page has %d messages, and the connection reports %v", got, nc.LastError())
		}
	})
}
