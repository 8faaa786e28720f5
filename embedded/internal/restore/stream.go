package restore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/snapshot"
	"github.com/catga/catga-go/internal/wire"
)

// This file adapts a stream to the servers that receive it. It has no clock and does no I/O.

// defaultReplicas is what the streams of a standalone server get in a cluster. A new cluster has as many, even on five
// servers.
const defaultReplicas = 3

// Source is the data to load.
type Source struct {
	Streams     []Stream // in the order in which they are loaded
	IsClustered bool     // Otherwise the streams had one replica because there was only one server.
	Lineage     string   // recorded in the members buckets, unless it is empty
}

// Stream is one stream of a Source.
type Stream struct {
	Name   string
	Config server.StreamConfig
	State  server.StreamState

	info snapshot.Info
	open func(context.Context) (io.ReadCloser, error) // nil if the stream is created empty
}

// NewStream returns the stream whose snapshot open returns.
func NewStream(info snapshot.Info, open func(context.Context) (io.ReadCloser, error)) (Stream, error) {
	s := Stream{info: info, open: open}
	if err := errors.Join(json.Unmarshal(info.Config, &s.Config), json.Unmarshal(info.State, &s.State)); err != nil {
		return s, err
	}
	if s.Config.Name == "" {
		return s, errors.New("its configuration has no stream name")
	}
	s.Name = s.Config.Name
	return s, nil
}

// Emptied returns a stream like s that has no messages or consumers, and begins at firstSeq.
func (s Stream) Emptied(firstSeq uint64) Stream {
	s.open = nil
	s.State = server.StreamState{FirstSeq: firstSeq, LastSeq: firstSeq - 1}
	return s
}

// IsEmptiedByRestart reports whether the stream has messages, and stays in memory on servers that restart after loading it.
func (s Stream) IsEmptiedByRestart() bool {
	return s.Config.Storage == server.MemoryStorage && s.State.Msgs > 0 && !s.belongsToCatga()
}

func (s Stream) belongsToCatga() bool {
	_, _, ok := wire.ParseStream(s.Name)
	return ok || wire.IsStateStream(s.Name)
}

// placement is what the servers allow, as far as that is known.
type placement struct {
	maxReplicas int
	mayRaise    bool // The streams of a standalone server get defaultReplicas.
	needsDisk   bool // The servers restart afterwards, which would empty Catga's streams if they were in memory.
}

func (p placement) countReplicas(s Stream) int {
	replicas := max(s.Config.Replicas, 1)
	if p.mayRaise && s.Config.PersistMode != server.AsyncPersistMode { // That mode excludes replication.
		replicas = max(replicas, defaultReplicas)
	}
	return min(replicas, p.maxReplicas)
}

// adaptConfig edits the stored JSON, which may have fields that this version of nats-server does not know.
func (p placement) adaptConfig(s Stream, lineage string) (json.RawMessage, error) {
	changes := map[string]any{"num_replicas": p.countReplicas(s)}
	if s.open == nil {
		changes["first_seq"] = s.State.FirstSeq
	}
	if p.needsDisk && s.belongsToCatga() {
		changes["storage"] = server.FileStorage
	}
	if _, l, ok := wire.ParseStream(s.Name); ok && l.Stream == wire.Members && lineage != "" {
		metadata := map[string]string{wire.MetadataLineage: lineage}
		maps.Copy(metadata, s.Config.Metadata)
		changes["metadata"] = metadata
	}
	return setFields(s.info.Config, changes)
}

// setFields changes some fields of a JSON object. Decoding the others would round 64-bit limits to float64.
func setFields(object json.RawMessage, changes map[string]any) (json.RawMessage, error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(object, &fields); err != nil {
		return nil, err
	}
	for name, value := range fields {
		if _, isChanged := changes[name]; !isChanged {
			changes[name] = value
		}
	}
	return json.Marshal(changes)
}

// loadedStream is what the replicas of a stream must have.
type loadedStream struct {
	replicas  int
	lastSeq   uint64
	consumers []loadedConsumer
	at        time.Time // when its upload began
}

type loadedConsumer struct {
	name      string
	replicas  int
	delivered uint64
	idleLimit time.Duration // after which the server deletes it; 0 for never
}

// adaptConsumer records the consumer in an entry of a snapshot, if it has one. It makes the consumer follow the replicas of
// the stream if the server would refuse its own number.
func (l *loadedStream) adaptConsumer(s Stream, e *snapshot.Entry) error {
	name, ok := strings.CutPrefix(e.Name, snapshot.ConsumerPrefix)
	if !ok || e.Seq != 0 {
		return nil
	}
	var stored struct {
		Config json.RawMessage      `json:"config"`
		State  server.ConsumerState `json:"state"`
	}
	var config server.ConsumerConfig
	err := json.Unmarshal(e.Data, &stored)
	err = cmp.Or(err, json.Unmarshal(stored.Config, &config))
	mustFollow := config.Replicas > l.replicas || s.Config.Retention != server.LimitsPolicy
	if err == nil && mustFollow && config.Replicas != 0 {
		config.Replicas = 0
		stored.Config, err = setFields(stored.Config, map[string]any{"num_replicas": 0})
		if err == nil {
			e.Data, err = setFields(e.Data, map[string]any{"config": stored.Config})
		}
	}
	if err != nil {
		return fmt.Errorf("consumer %s: %w", name, err)
	}
	c := loadedConsumer{
		name: name, replicas: cmp.Or(config.Replicas, l.replicas),
		delivered: stored.State.Delivered.Consumer, idleLimit: config.InactiveThreshold,
	}
	if config.Durable == "" {
		c.replicas = 1
		c.idleLimit = cmp.Or(c.idleLimit, server.JsDeleteWaitTimeDefault)
	}
	l.consumers = append(l.consumers, c)
	return nil
}
