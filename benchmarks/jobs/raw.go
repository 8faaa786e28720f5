package jobs

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// The peer "raw" makes the requests of package jobs with only nats.go, so it shows what the protocol itself costs. It handles
// no failure, and its records are padding of the same size.

const (
	rawRecords  = "RAW_JOBS"
	rawMessages = "RAW_WORK"
	rawAccounts = "RAW_STATE"
	rawConsumer = "workers"

	// rawGroupSize is how many writes share an atomic batch, and how many reads a request.
	rawGroupSize = 500
	rawTimeout   = 20 * time.Second

	headerRawID       = "Job-Id"
	headerRawRevision = "Job-Revision"
)

// These are the bytes that a record of package jobs and a row of an outbox have besides the input.
const recordPadding, rowPadding = 350, 540

func pad(input []byte, padding int) []byte {
	return slices.Concat(input, bytes.Repeat([]byte(" "), padding))
}

// rawQueue is the protocol of package jobs.
type rawQueue struct {
	jobStream
	nc    *nats.Conn
	relay rawRelay
}

func openRaw(ctx context.Context, at endpoint) (queue, error) {
	nc, err := nats.Connect(at.URL)
	if err != nil {
		return nil, err
	}
	q := &rawQueue{nc: nc, stream: rawMessages, consumer: rawConsumer}
	if q.js, err = jetstream.New(nc); err != nil {
		return nil, err
	}

	messages := jetstream.StreamConfig{Name: rawMessages, AllowAtomicPublish: true}
	for _, cfg := range []jetstream.StreamConfig{newRawBucket(rawRecords), newRawBucket(rawAccounts), messages} {
		cfg.Subjects = []string{cfg.Name + ".>"}
		cfg.Discard = jetstream.DiscardNew
		cfg.MaxBytes = 256 << 20
		if at.Replicated {
			cfg.Replicas = 3
		}
		if _, err := q.js.CreateOrUpdateStream(ctx, cfg); err != nil {
			return nil, err
		}
	}

	_, err = q.js.CreateOrUpdateConsumer(ctx, rawMessages, jetstream.ConsumerConfig{
		Durable: rawConsumer, AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: -1,
	})
	return q, err
}

func newRawBucket(name string) jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name: name, MaxMsgsPerSubject: 1, AllowRollup: true, AllowDirect: true, AllowMsgTTL: true, AllowAtomicPublish: true,
		RePublish: &jetstream.RePublish{Source: name + ".>", Destination: "feed." + name + ".>", HeadersOnly: name == rawAccounts},
	}
}

// newRawRecord returns the write that replaces a revision of a job's record.
func newRawRecord(id string, input []byte, revision string) *nats.Msg {
	return &nats.Msg{
		Subject: rawRecords + "." + id,
		Header:  nats.Header{jetstream.ExpectedLastSubjSeqHeader: {revision}, jetstream.MsgTTLHeader: {"720h0m0s"}},
		Data:    pad(input, recordPadding),
	}
}

func newRawMessage(id string, input []byte, revision uint64) *nats.Msg {
	return &nats.Msg{
		Subject: rawMessages + "." + Job{}.Kind(),
		Header: nats.Header{
			jetstream.MsgIDHeader: {id + "@work.invoice#ABCDEFGHIJKL"},
			"Job-From":            {"bench-abcdefgh"},
			headerRawID:           {id},
			headerRawRevision:     {strconv.FormatUint(revision, 10)},
		},
		Data: input,
	}
}

// request makes a request of the JetStream API, and returns the sequence in its reply, if there is one.
func (q *rawQueue) request(m *nats.Msg) (seq uint64, err error) {
	reply, err := q.nc.RequestMsg(m, rawTimeout)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", m.Subject, err)
	}

	var answer struct {
		Seq   uint64              `json:"seq"`
		Error *jetstream.APIError `json:"error"`
	}
	if err := json.Unmarshal(reply.Data, &answer); err != nil {
		return 0, err
	}
	if answer.Error != nil {
		return 0, fmt.Errorf("%s: %w", m.Subject, answer.Error)
	}
	return answer.Seq, nil
}

// storeAtomically returns the sequence of the last message.
func (q *rawQueue) storeAtomically(ms ...*nats.Msg) (uint64, error) {
	last := len(ms) - 1
	if last == 0 {
		return q.request(ms[0])
	}

	id := rand.Text()
	for i, m := range ms {
		m.Header.Set("Nats-Batch-Id", id)
		m.Header.Set("Nats-Batch-Sequence", strconv.Itoa(i+1))
	}
	for _, m := range ms[:last] {
		if err := q.nc.PublishMsg(m); err != nil {
			return 0, err
		}
	}
	ms[last].Header.Set("Nats-Batch-Commit", "1")
	return q.request(ms[last])
}

// readDirect returns the messages of a batched direct get.
func (q *rawQueue) readDirect(stream string, query map[string]any) (found []*nats.Msg, err error) {
	request, err := json.Marshal(query)
	if err != nil {
		return nil, err
	}
	replies, err := q.nc.SubscribeSync(q.nc.NewInbox())
	if err != nil {
		return nil, err
	}
	defer func() { _ = replies.Unsubscribe() }()

	if err := q.nc.PublishRequest("$JS.API.DIRECT.GET."+stream, replies.Subject, request); err != nil {
		return nil, err
	}
	for {
		m, err := replies.NextMsg(rawTimeout)
		if err != nil || m.Header.Get("Status") != "" {
			return found, err
		}
		found = append(found, m)
	}
}

func (q *rawQueue) send(_ context.Context, j Job) error {
	input, err := json.Marshal(j)
	if err != nil {
		return err
	}

	id := rand.Text()
	record := newRawRecord(id, input, "0")
	record.Header.Set(jetstream.MsgIDHeader, id[:16])
	revision, err := q.request(record)
	if err != nil {
		return err
	}
	_, err = q.request(newRawMessage(id, input, revision))
	return err
}

func (q *rawQueue) sendBatch(_ context.Context, all []Job) (err error) {
	inputs := make([][]byte, len(all))
	for i, j := range all {
		if inputs[i], err = json.Marshal(j); err != nil {
			return err
		}
	}

	chunks := slices.Collect(slices.Chunk(inputs, rawGroupSize))
	errs := make([]error, len(chunks))
	var starts sync.WaitGroup
	for i, chunk := range chunks {
		starts.Go(func() { errs[i] = q.startAll(chunk) })
	}
	starts.Wait()
	return errors.Join(errs...)
}

// startAll stores a batch of records, and then a batch of messages.
func (q *rawQueue) startAll(inputs [][]byte) error {
	ids := make([]string, len(inputs))
	ms := make([]*nats.Msg, len(inputs))
	for i, input := range inputs {
		ids[i] = rand.Text()
		ms[i] = newRawRecord(ids[i], input, "0")
	}
	last, err := q.storeAtomically(ms...)
	if err != nil {
		return err
	}

	first := last + 1 - uint64(len(ms))
	for i, input := range inputs {
		ms[i] = newRawMessage(ids[i], input, first+uint64(i))
	}
	_, err = q.storeAtomically(ms...)
	return err
}

func (q *rawQueue) clear(ctx context.Context) error {
	q.relay.revisions = [mostSenders]uint64{}
	records := jobStream{js: q.js, stream: rawRecords}
	accounts := jobStream{js: q.js, stream: rawAccounts}
	return errors.Join(q.jobStream.clear(ctx), records.clear(ctx), accounts.clear(ctx))
}

func (q *rawQueue) close() { q.nc.Close() }
