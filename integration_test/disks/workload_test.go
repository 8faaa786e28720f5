//go:build long

package disks

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/jobs"
	"github.com/catga/catga-go/state"
)

// This file is the process of a round of the differential test. It runs in fake time, so that messages expire and nats-server
// compacts its blocks, which it does every two minutes. Its files are real, and so is the kill.

const (
	roundVariable = "CATGA_TEST_ROUND"
	stepsPerRound = 30
	maxStore      = 1 << 40
)

func (r *round) encode() string { return roundVariable + "=" + string(must(json.Marshal(r))) }

// decodeRound returns the round that this process must play, if any.
func decodeRound() (r round, ok bool) {
	err := json.Unmarshal([]byte(os.Getenv(roundVariable)), &r)
	return r, err == nil
}

// alarmLog prints the warnings that concern the files.
type alarmLog struct{}

func (alarmLog) Write(line []byte) (int, error) {
	if text := string(line); strings.Contains(text, "damage") || strings.Contains(text, "data_at_risk") {
		fmt.Print(wordAlarm, " ", text)
	}
	return len(line), nil
}

func (r *round) play(t *testing.T) {
	time.Sleep(time.Duration(r.Number) * 24 * time.Hour) // Each process begins at the same fake time.
	cfg := embedded.Config{Dir: r.Dir, EncryptionKey: r.Key, MaxStore: maxStore, Log: slog.New(slog.NewTextHandler(alarmLog{}, nil))}
	if r.IsLazy {
		cfg.SyncEvery = time.Second
	}
	srv, err := embedded.Start(t.Context(), cfg)
	if err != nil {
		fmt.Println(wordAlarm, err)
		return
	}
	defer func() { must(0, srv.Close()) }()
	if err := r.Expected.verify(t.Context(), srv.Conn()); err != nil {
		fmt.Println(wordLacks, err)
	}
	w := &workload{ctx: t.Context(), dir: r.Dir, random: rand.New(rand.NewPCG(r.Seed, 0)), js: must(jetstream.New(srv.Conn()))}
	w.node = must(cluster.New(srv.Conn(), cluster.Config{Cluster: "shop", Node: "shop-1", Log: slog.New(slog.DiscardHandler)}))
	defer w.node.Close()
	cluster.Handle(w.node, func(context.Context, *cluster.Msg[bill]) error { return nil })
	jobs.Handle(w.node, func(context.Context, *cluster.Msg[report]) (int, error) { return 1, nil }, jobs.Retention(2*time.Minute))
	must(0, w.node.Join(w.ctx))
	operations := []func(){w.fill, w.fill, w.fill, w.drain, w.drain, w.thinOut, w.thinOut, w.reconfigure, w.reset, w.useNode, w.useNode, w.wait}
	for range stepsPerRound {
		fmt.Println(wordStep)
		operations[w.random.IntN(len(operations))]()
	}
}

type report struct{}

func (report) Kind() string { return "report" }

// workload mixes the operations of a node with those on the streams of a user.
type workload struct {
	ctx    context.Context
	dir    string
	random *rand.Rand
	js     jetstream.JetStream
	node   *cluster.Node
}

// pickStream returns one of the user's streams. The size limit gives it blocks of 32 KB, and evicts nothing.
func (w *workload) pickStream() (jetstream.Stream, jetstream.StreamConfig) {
	all := []jetstream.StreamConfig{
		{Name: "plain"},
		{Name: "compressed", Compression: jetstream.S2Compression},
		{Name: "queue", Retention: jetstream.WorkQueuePolicy},
		{Name: "expiring", AllowMsgTTL: true, Compression: jetstream.S2Compression},
		{Name: "latest", MaxMsgsPerSubject: 1},
	}
	config := all[w.random.IntN(len(all))]
	config.Subjects, config.MaxBytes, config.Discard = []string{config.Name + ".>"}, 120_000, jetstream.DiscardNew
	stream, err := w.js.Stream(w.ctx, config.Name)
	if err != nil {
		stream = must(w.js.CreateStream(w.ctx, config))
	}
	return stream, config
}

// fill publishes messages, of which a few stay until the stream is reset. The others can expire, be replaced or be deleted.
func (w *workload) fill() {
	_, config := w.pickStream()
	for range w.random.IntN(60) {
		stays := w.random.IntN(20) == 0
		subject := fmt.Sprint(config.Name, ".brief.", w.random.IntN(20))
		var opts []jetstream.PublishOpt
		if stays {
			subject = fmt.Sprint(config.Name, ".kept.", w.random.Uint64())
		} else if config.AllowMsgTTL {
			opts = append(opts, jetstream.WithMsgTTL(time.Duration(1+w.random.IntN(200))*time.Second))
		}
		ack, err := w.js.Publish(w.ctx, subject, make([]byte, w.random.IntN(3000)), opts...)
		if err != nil { // The stream is full.
			return
		}
		fmt.Println(wordStored, config.Name, ack.Sequence, stays)
	}
}

func (w *workload) drain() {
	stream, config := w.pickStream()
	consumer := must(stream.CreateOrUpdateConsumer(w.ctx, jetstream.ConsumerConfig{Durable: "c", FilterSubject: config.Name + ".brief.*"}))
	for m := range must(consumer.FetchNoWait(1 + w.random.IntN(80))).Messages() {
		if w.random.IntN(10) > 0 {
			must(0, m.DoubleAck(w.ctx))
		}
	}
}

// thinOut deletes recent messages. It can first fill the last block, so that the tombstones begin a new one. Compaction then
// drops every trace of the last sequence number.
func (w *workload) thinOut() {
	stream, config := w.pickStream()
	if w.random.IntN(2) == 0 {
		w.fillLastBlock(config.Name)
	}
	state := must(stream.Info(w.ctx)).State
	for seq := state.LastSeq; seq >= max(state.FirstSeq, 1) && seq+100 > state.LastSeq; seq-- {
		m, err := stream.GetMsg(w.ctx, seq)
		if err == nil && strings.HasPrefix(m.Subject, config.Name+".brief.") && (seq == state.LastSeq || w.random.IntN(5) > 0) {
			_ = stream.DeleteMsg(w.ctx, seq) // It may have expired meanwhile.
		}
	}
}

// fillLastBlock publishes a message that leaves room for one tombstone.
func (w *workload) fillLastBlock(stream string) {
	const blockSize, recordOverhead = 32_000, 30
	var last int
	var size int64
	for _, file := range must(filepath.Glob(filepath.Join(w.dir, "jetstream/*/streams", stream, "msgs/*.blk"))) {
		index := must(strconv.Atoi(strings.TrimSuffix(filepath.Base(file), ".blk")))
		if info, err := os.Stat(file); err == nil && index > last {
			last, size = index, info.Size()
		}
	}
	subject := stream + ".brief.last"
	if free := blockSize - int(size) - len(subject) - 2*recordOverhead - 1; free > 0 {
		if ack, err := w.js.Publish(w.ctx, subject, make([]byte, free)); err == nil {
			fmt.Println(wordStored, stream, ack.Sequence, false)
		}
	}
}

func (w *workload) reconfigure() {
	_, config := w.pickStream()
	config.Description = fmt.Sprint(w.random.Uint64())
	must(w.js.UpdateStream(w.ctx, config))
}

func (w *workload) reset() {
	stream, config := w.pickStream()
	switch w.random.IntN(4) {
	case 0:
		fmt.Println(wordDelete, config.Name)
		must(0, w.js.DeleteStream(w.ctx, config.Name))
	case 1:
		fmt.Println(wordPurge, config.Name)
		must(0, stream.Purge(w.ctx))
	default:
		must(0, stream.Purge(w.ctx, jetstream.WithPurgeSubject(config.Name+".brief.*")))
	}
}

func (w *workload) useNode() {
	counters := must(state.Open[int](w.ctx, w.node, "counters"))
	for range w.random.IntN(5) {
		id := fmt.Sprint(w.random.Uint64())
		must(0, w.node.Send(w.ctx, cluster.Any(), bill{Scan: strings.Repeat("x", w.random.IntN(3000))}))
		must(0, w.node.Send(w.ctx, cluster.Any(), bill{}, cluster.After(time.Minute)))
		must(0, jobs.Start(w.ctx, w.node, id, cluster.Any(), report{}))
		must(counters.Update(w.ctx, id[:1], func(n *int) error { *n++; return nil }))
	}
}

func (w *workload) wait() {
	time.Sleep([]time.Duration{3 * time.Second, 130 * time.Second}[w.random.IntN(2)]) // Marks take 2 s, and compaction 120.
}
