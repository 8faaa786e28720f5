package rekey

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/snapshot"
)

// storedConsumer is the decrypted content of a consumer's directory.
type storedConsumer struct {
	dir     string
	state   *server.ConsumerState  // nil if it has none yet
	config  *server.ConsumerConfig // nil if a standalone server cannot load it
	created time.Time
}

func (c *storedConsumer) name() string   { return filepath.Base(c.dir) }
func (c *storedConsumer) stream() string { return filepath.Base(filepath.Dir(filepath.Dir(c.dir))) }

// readConsumers returns the consumers in dirs that have the old key. It takes two starts: only recovery reveals the
// configuration of a consumer, but it also adapts the state to the stream, which is empty here.
func (r Rotation) readConsumers(ctx context.Context, dirs []string) (all []*storedConsumer, err error) {
	if len(dirs) == 0 {
		return nil, nil
	}
	scratch := r.scratchPath("old")
	err = withScratchServer(ctx, scratch, r.OldKey, "", func(s scratchServer) error {
		for _, dir := range dirs {
			c := &storedConsumer{dir: dir}
			switch hasOldKey, err := r.readState(s, c); {
			case err != nil:
				return err
			case hasOldKey:
				all = append(all, c)
			}
		}
		return nil
	})
	if err != nil || len(all) == 0 {
		return nil, err
	}
	return all, withScratchServer(ctx, scratch, r.OldKey, "", func(s scratchServer) error { return s.readConfigs(all) })
}

func (r Rotation) readState(s scratchServer, c *storedConsumer) (hasOldKey bool, err error) {
	if _, err := os.Stat(filepath.Join(c.dir, server.JetStreamMetaFile)); errors.Is(err, os.ErrNotExist) {
		// Opening the store would write an empty configuration, which readConfigs must not find.
		defer os.RemoveAll(rebasePath(c.dir, r.Dir, s.Dir.Path))
	}
	stream, err := s.ensureStream(c.stream())
	if err != nil {
		return false, err
	}
	if err := os.CopyFS(rebasePath(c.dir, r.Dir, s.Dir.Path), os.DirFS(c.dir)); err != nil {
		return false, err
	}
	store, _ := stream.ConsumerStore(c.name(), time.Time{}, &server.ConsumerConfig{}) // It fails for any other key.
	if store == nil {
		return false, nil
	}
	if store.HasState() {
		c.state, err = store.State()
	}
	return true, errors.Join(err, store.Stop())
}

func (s scratchServer) readConfigs(consumers []*storedConsumer) error {
	streams, err := s.ListStreams(server.JSzOptions{Consumer: true, Config: true})
	if err != nil {
		return err
	}
	for _, c := range consumers {
		for _, loaded := range streams[c.stream()].Consumer {
			if loaded.Name == c.name() {
				c.config = loaded.Config
				c.created = loaded.Created
			}
		}
	}
	return nil
}

// writeConsumer adds a consumer with the key of s to the results.
func (r Rotation) writeConsumer(s scratchServer, c *storedConsumer) error {
	if c.config == nil && !r.IsClustered {
		return errors.New("nats-server cannot load this consumer: move it away, or keep the previous key")
	}
	stream, err := s.ensureStream(c.stream())
	if err != nil {
		return err
	}
	store, err := stream.ConsumerStore(c.name(), c.created, cmp.Or(c.config, &server.ConsumerConfig{}))
	if err != nil {
		return err
	}
	if c.state != nil {
		err = store.ForceUpdate(c.state)
	}
	err = errors.Join(err, store.Stop())
	written := rebasePath(c.dir, r.Dir, s.Dir.Path)
	if c.config == nil { // For example, it asks for three replicas. The server restores the file from the cluster's metadata.
		err = errors.Join(err, os.Remove(filepath.Join(written, server.JetStreamMetaFile)))
	}
	if err != nil {
		return err
	}
	return r.addResult(written, c.dir)
}

// ensureStream returns the store of an empty stream. Only a restore gives access to a store that has the server's key.
func (s scratchServer) ensureStream(name string) (server.StreamStore, error) {
	if store := s.streams[name]; store != nil {
		return store, nil
	}
	var empty bytes.Buffer
	w := snapshot.NewWriter(&empty)
	if err := errors.Join(w.Add(snapshot.Entry{Name: snapshot.StateEntry, Data: []byte("{}")}), w.Close()); err != nil {
		return nil, err
	}
	stream, err := s.NATS.GlobalAccount().RestoreStreamV2(&server.StreamConfig{Name: name, Storage: server.FileStorage}, &empty)
	if err != nil {
		return nil, err
	}
	s.streams[name] = stream.Store()
	return stream.Store(), nil
}
