package queue_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/routing/internal/handler"
	"github.com/catga/catga-go/routing/internal/msgstore"
)

// These compare with a program that uses only nats.go, in turns on the same server. "of-plain" is
// our rate divided by its rate.
//
//	go test -run - -bench . ./routing/internal/queue

var body = make([]byte, 128)

func plainMsg() *nats.Msg {
	return &nats.Msg{Subject: "plain", Data: body, Header: nats.Header{"Nats-Msg-Id": {rand.Text()}}}
}

// plain is a stream with a consumer, as a program without this package has them.
func plain(b testing.TB, url string) (jetstream.JetStream, jetstream.Consumer) {
	js := must(jetstream.New(natstest.Dial(b, url)))
	s := must(js.CreateStream(b.Context(), jetstream.StreamConfig{Name: "plain", Subjects: []string{"plain"}, Retention: jetstream.WorkQueuePolicy, MaxBytes: 1 << 30}))
	return js, must(s.CreateConsumer(b.Context(), jetstream.ConsumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: 1000}))
}

// compare runs both sides in turns, part by part.
func compare(b *testing.B, part int, ours, plain func(n int)) {
	var took [2]time.Duration
	b.ResetTimer()
	for left := b.N; left > 0; left -= part {
		for i, side := range []func(int){ours, plain} {
			start := time.Now()
			side(min(left, part))
			took[i] += time.Since(start)
		}
	}
	b.ReportMetric(float64(b.N)/took[0].Seconds(), "ours/s")
	b.ReportMetric(float64(b.N)/took[1].Seconds(), "plain/s")
	b.ReportMetric(float64(took[1])/float64(took[0]), "of-plain")
	b.ReportMetric(0, "ns/op")
}

func BenchmarkSend(b *testing.B) {
	for _, senders := range []int{1, 16} {
		b.Run(fmt.Sprint(senders, "-senders"), func(b *testing.B) {
			url := natstest.Start(b).URL()
			js, _ := plain(b, url)
			q := open(b, url, config{Node: "a"})
			flood := func(send func() error) func(int) {
				return func(n int) {
					var left atomic.Int64
					left.Store(int64(n))
					var all sync.WaitGroup
					for range senders {
						all.Go(func() {
							for left.Add(-1) >= 0 {
								if err := send(); err != nil {
									b.Error(err)
								}
							}
						})
					}
					all.Wait()
				}
			}
			compare(b, 2000, flood(func() error {
				return q.Send(b.Context(), msgstore.Message{To: msgstore.Any, Kind: "k", Data: body})
			}), flood(func() error {
				_, err := js.PublishMsg(b.Context(), plainMsg())
				return err
			}))
		})
	}
}

// BenchmarkHandle works off a backlog, also of a server that syncs each write.
func BenchmarkHandle(b *testing.B) {
	for _, c := range []struct {
		name        string
		concurrency int
		args        []natstest.Option
	}{
		{"16", 16, nil},
		{"256", 256, nil},
		{"256-synced", 256, []natstest.Option{synced}},
	} {
		b.Run(c.name, func(b *testing.B) {
			url := natstest.Start(b, c.args...).URL()
			js, consumer := plain(b, url)
			handled := make(chan struct{}, 1000)
			r := handler.New(handler.Kind{Name: "k", Concurrency: c.concurrency, Handle: handle(func(context.Context, *handler.Message) error {
				handled <- struct{}{}
				return nil
			})})
			r.Pause()
			q := open(b, url, config{Node: "a", Kinds: map[string]*handler.Runner{"k": r}})
			if err := q.Prepare(b.Context()); err != nil {
				b.Fatal(err)
			}
			if err := q.Start(b.Context()); err != nil {
				b.Fatal(err)
			}
			var ours, theirs time.Duration
			batch := make([]msgstore.Message, 1000)
			for i := range batch {
				batch[i] = msgstore.Message{To: msgstore.Any, Kind: "k", Data: body}
			}
			const part = 20_000
			for left := b.N; left > 0; left -= part {
				n := min(left, part)
				for sent := 0; sent < n; sent += len(batch) {
					if errs := q.SendBatch(b.Context(), batch[:min(n-sent, len(batch))]); errs != nil {
						b.Fatal(errs)
					}
				}
				acks := make([]jetstream.PubAckFuture, n)
				for i := range acks {
					acks[i] = must(js.PublishMsgAsync(plainMsg(), jetstream.WithStallWait(time.Minute)))
				}
				<-js.PublishAsyncComplete()
				start := time.Now()
				r.Resume()
				for range n {
					<-handled
				}
				ours += time.Since(start)
				r.Pause()
				start = time.Now()
				consuming := must(consumer.Consume(func(m jetstream.Msg) {
					_ = m.Ack()
					handled <- struct{}{}
				}, jetstream.PullMaxMessages(c.concurrency)))
				for range n {
					<-handled
				}
				theirs += time.Since(start)
				consuming.Stop()
				<-consuming.Closed()
			}
			b.ReportMetric(float64(b.N)/ours.Seconds(), "ours/s")
			b.ReportMetric(float64(b.N)/theirs.Seconds(), "plain/s")
			b.ReportMetric(float64(theirs)/float64(ours), "of-plain")
			b.ReportMetric(0, "ns/op")
		})
	}
}

var synced = natstest.ConfigText("jetstream { sync_interval: always }")

// BenchmarkSendBatch compares with messages that are published without waiting in between.
func BenchmarkSendBatch(b *testing.B) {
	for _, c := range []struct {
		name string
		args []natstest.Option
	}{{"", nil}, {"-synced", []natstest.Option{synced}}} {
		for _, size := range []int{10, 30, 100, 300, 1000} {
			b.Run(fmt.Sprint(size, c.name), func(b *testing.B) {
				url := natstest.Start(b, c.args...).URL()
				js, _ := plain(b, url)
				q := open(b, url, config{Node: "a"})
				compare(b, size, func(n int) {
					batch := make([]msgstore.Message, n)
					for i := range batch {
						batch[i] = msgstore.Message{To: msgstore.Any, Kind: "k", Data: body}
					}
					if errs := q.SendBatch(b.Context(), batch); errs != nil {
						b.Fatal(errs)
					}
				}, func(n int) {
					for range n {
						must(js.PublishMsgAsync(plainMsg()))
					}
					<-js.PublishAsyncComplete()
				})
			})
		}
	}
}
