//go:build long

package limits_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

const documentBytes = 500_000

// openDocuments joins a node with default settings, and opens its store.
func (l *lab) openDocuments() (*cluster.Node, *state.Store[string]) {
	n := l.joinSender()
	return n, must(state.Open[string](l.ctx(), n, "documents"))
}

// joinSender joins a node with default sizes, whose messages of the kind filler stay in the queue.
func (l *lab) joinSender() *cluster.Node {
	n := must(cluster.New(natstest.Dial(l, l.url), cluster.Config{Cluster: "shop", Sends: []cluster.Message{filler{}}}))
	l.Cleanup(func() { _ = n.Close() })
	l.must(n.Join(l.ctx()))
	return n
}

func (l *lab) storeDocument(documents *state.Store[string], key string) error {
	return setDocument(l.ctx(), documents, key)
}

func setDocument(ctx context.Context, documents *state.Store[string], key string) error {
	_, err := documents.Update(ctx, key, func(text *string) error {
		*text = strings.Repeat("x", documentBytes)
		return nil
	})
	return err
}

func TestNodesGrowStreamsTogether(t *testing.T) {
	const nodes, writes = 4, 30
	for name, config := range map[string]string{
		"server":  "jetstream { max_file_store: 512MB }",
		"account": "accounts { SHOP { jetstream { max_file: 1500MB }, users: [{user: shop}] } }\nno_auth_user: shop",
	} {
		t.Run(name, func(t *testing.T) {
			onOneAndThree(t, config, func(l *lab) {
				var all sync.WaitGroup
				var last *cluster.Node
				for i := range nodes {
					n, documents := l.openDocuments()
					last = n
					all.Go(func() {
						for k := range writes {
							sendErr := n.Send(l.ctx(), cluster.Any(), filler{strings.Repeat("x", documentBytes)})
							if err := errors.Join(sendErr, l.storeDocument(documents, fmt.Sprint(i, ".", k))); err != nil {
								l.Error(err)
							}
						}
					})
				}
				all.Wait()

				for _, stream := range []string{"work", "state.documents"} {
					if got := must(last.Streams().Get(l.ctx(), stream)); got.Messages != nodes*writes {
						l.Errorf("%s has %d messages in %d bytes, want %d", stream, got.Messages, got.Limits.MaxBytes, nodes*writes)
					}
				}
			})
		})
	}
}

func TestShortLivedWritersGrowAStore(t *testing.T) {
	onOneAndThree(t, "jetstream { max_file_store: 512MB }", func(l *lab) {
		n, _ := l.openDocuments()
		first := readSizes(l.ctx(), n)["state.documents"]

		write := func(key string) error {
			writer, documents := l.openDocuments()
			ctx, cancel := context.WithTimeout(l.ctx(), 1900*time.Millisecond) // This is less than the time between two steps.
			defer cancel()
			return errors.Join(setDocument(ctx, documents, key), writer.Close())
		}

		for i := int64(0); i*documentBytes < first*11/10; i++ {
			err := write(fmt.Sprint(i))
			// A busy machine can miss a deadline. A store that does not grow fails every writer.
			for repeats := 0; repeats < 3 && errors.Is(err, context.DeadlineExceeded); repeats++ {
				err = write(fmt.Sprint(i))
			}
			l.must(err)
		}
	})
}

// The lost server is the meta leader, so the store fills up while NATS can change no stream.
func TestStoreGrowsWhileAServerIsDown(t *testing.T) {
	t.Parallel()
	natstest.Slow(t)
	servers := natstest.StartCluster(t, 3, natstest.ConfigText("jetstream { max_file_store: 512MB }")).Servers
	l := &lab{T: t}
	info, _ := l.inspect(servers[0])
	lost := max(slices.IndexFunc(servers, func(s *natstest.Server) bool { return s.Name() == info.Meta.Leader }), 0)

	l.url = servers[(lost+1)%len(servers)].URL()
	n, documents := l.openDocuments()
	first := readSizes(l.ctx(), n)["state.documents"]

	servers[lost].Kill()
	for i := int64(0); i*documentBytes < 2*first; i++ {
		err := l.storeDocument(documents, fmt.Sprint(i))
		if errors.Is(err, context.DeadlineExceeded) { // An election can outlast one call.
			err = l.storeDocument(documents, fmt.Sprint(i))
		}
		l.must(err)
	}
}

func TestGrowthStopsAtTheSmallestServer(t *testing.T) {
	t.Parallel()
	l := startUnevenLab(t)
	l.url = loginURL(l.servers[0], "operator")
	n, documents := l.openDocuments()
	first := readSizes(l.ctx(), n)["state.documents"]

	var err error
	for i := 0; err == nil; i++ {
		err = l.storeDocument(documents, fmt.Sprint(i))
	}
	if !errors.Is(err, cluster.ErrFull) {
		t.Fatalf("got the error %v, want ErrFull", err)
	}

	if size := l.awaitCommonSize("KV_catga-state_shop_documents"); size < 2*first {
		t.Errorf("the store has grown from %d to %d bytes, want more than twice as much", first, size)
	}
	if strings.Contains(l.small.Log(), "Stream update failed") {
		t.Error("the small server has refused a size")
	}

	// The features that are still missing, and a neighbor, find space.
	for _, name := range []string{"shop", "neighbor"} {
		other := must(cluster.New(natstest.Dial(t, l.url), cluster.Config{Cluster: name}))
		l.must(errors.Join(other.Join(l.ctx()), other.Publish(l.ctx(), filler{}), other.Close()))
	}
}

// The account has no space for the probe, which would be a tenth stream.
func TestRefusedProbeDelaysNoSend(t *testing.T) {
	t.Parallel()
	const config = "accounts { SHOP { jetstream { max_file: 1GB, max_streams: 9 }, users: [{user: shop}] } }\nno_auth_user: shop"
	l := &lab{T: t, url: natstest.StartCluster(t, 3, natstest.ConfigText(config)).URL()}
	n := l.joinSender()

	for {
		began := time.Now()
		err := n.Send(l.ctx(), cluster.Any(), filler{strings.Repeat("x", 100_000)})
		if took := time.Since(began); took > 12*time.Second { // A wait for an election takes 15 s.
			natstest.Latef(t, "Send() has returned %v after %v", err, took)
		}
		if errors.Is(err, cluster.ErrFull) {
			return
		}
		l.must(err)
	}
}
