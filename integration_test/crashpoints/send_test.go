//go:build long && linux && (amd64 || arm64)

package crashpoints

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
	stores "github.com/catga/catga-go/state"
)

func TestMessagesAreSentWithTheirChangeAtEveryCrashPoint(t *testing.T) {
	testCrashPoints(t, setup{Servers: 1, Sends: true})
}

const topicName = "changes"

type notice struct{ Text string }

func (notice) Kind() string { return "notice" }

// sendSteps each store one value and two messages. The content is the value, and then the topic.
var sendSteps = []step{
	{"start", (*program).start, content{}},
	{"prepare", changeAndSend("1"), content{messages: "1 1a 1b"}},
	{"send", changeAndSend("2"), content{messages: "2 1a 1b 2a 2b"}},
}

// withRelay calls use with a store, and returns once its outbox is empty.
func (p *program) withRelay(ctx context.Context, use func(*cluster.Node, *stores.Store[string]) error) error {
	node := must(cluster.New(p.running[0].Conn(), cluster.Config{Cluster: "shop", Log: p.log}))
	defer node.Close()
	if err := node.Observe(ctx); err != nil { // A member would first wait for the lease of its crashed predecessor.
		return err
	}

	store, err := stores.Open[string](ctx, node, storeName)
	if err != nil {
		return err
	}
	if err := use(node, store); err != nil {
		return err
	}

	bucket := wire.Cluster("shop").StateBucket(storeName)
	for natsio.Sleep(ctx, 10*time.Millisecond) {
		_, rows, err := read.CountSubjects(ctx, node.Conn(), bucket.Stream(), bucket.KeySubject(wire.OutboxRowPrefix+">"))
		if rows == 0 {
			return err
		}
	}
	return fmt.Errorf("the outbox is not empty: %w", ctx.Err())
}

// changeAndSend returns a step whose repetition changes nothing, and therefore sends nothing.
func changeAndSend(value string) func(*program, context.Context) error {
	return func(p *program, ctx context.Context) error {
		return p.withRelay(ctx, func(node *cluster.Node, store *stores.Store[string]) error {
			if err := createTopics(ctx, node); err != nil {
				return err
			}

			first := must(node.Pack(ctx, cluster.Topic(topicName), notice{value + "a"}))
			second := must(node.Pack(ctx, cluster.Topic(topicName), notice{value + "b"}))
			_, err := store.UpdateMany(ctx, []string{"k"}, func(values map[string]string) error {
				values["k"] = value
				return nil
			}, stores.Send(slices.Concat(first, second)...))
			return err
		})
	}
}

// createTopics creates the stream of the topics with a longer deduplication window. A state can start many minutes after
// its capture, and the relay would then repeat its rows outside the default window.
func createTopics(ctx context.Context, node *cluster.Node) error {
	config := provision.Config("shop", wire.Topics, jetstream.StreamConfig{AllowDirect: true, AllowAtomicPublish: true, Duplicates: time.Hour})
	return provision.Ensure(ctx, node.Conn(), provision.Options{Cluster: "shop"}, config)
}

// readSent lets a relay finish, and then returns the value and the topic.
func (p *program) readSent(ctx context.Context) (content, error) {
	if err := p.withRelay(ctx, func(*cluster.Node, *stores.Store[string]) error { return nil }); err != nil {
		return content{}, err
	}

	var texts []string
	err := p.withRelay(ctx, func(node *cluster.Node, store *stores.Store[string]) error {
		value, err := store.Get(ctx, "k")
		if err != nil && !errors.Is(err, stores.ErrNotFound) {
			return err
		}

		texts = append(texts, value)
		for m, err := range cluster.Read[notice](ctx, node, topicName, cluster.Since(0)) {
			if err != nil {
				return err
			}
			texts = append(texts, m.Body.Text)
		}
		return nil
	})
	return content{messages: strings.Join(texts, " ")}, err
}
