package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/snapshot"
)

// finish turns the copy into a directory that "nats stream restore" accepts.
func (c *streamCopy) finish(ctx context.Context) (err error) {
	if c.hasChanges() {
		err = c.mergeFiles(ctx)
	} else {
		err = os.Rename(c.path(baseFile), c.path(dataFile))
	}
	if err != nil {
		return err
	}
	defer syncDir(c.dir)
	info := storedInfo{Info: c.info, HasManifest: true}
	return writeSynced(c.path(infoFile), func(w io.Writer) error { return json.NewEncoder(w).Encode(info) })
}

// mergeFiles replaces the snapshot and the tail with one snapshot of the messages in the index.
func (c *streamCopy) mergeFiles(ctx context.Context) (err error) {
	sources := []string{c.path(baseFile)}
	if c.tail != nil {
		if err := c.tail.Close(); err != nil {
			return err
		}
		c.closeTail()
		sources = append(sources, c.path(tailFile))
	}
	if c.info.State, err = json.Marshal(c.finalState()); err != nil {
		return err
	}
	err = writeSynced(c.path(dataFile), func(file io.Writer) error {
		w := snapshot.NewWriter(file)
		if err := c.writePreamble(w); err != nil {
			return err
		}
		if err := c.writeMessages(ctx, w, sources); err != nil {
			return err
		}
		return w.Close()
	})
	for _, source := range sources {
		err = cmp.Or(err, os.Remove(source))
	}
	return err
}

// finalState describes the copy. The server uses the size only as an estimate, to reserve storage.
func (c *streamCopy) finalState() jetstream.StreamState {
	state := jetstream.StreamState{
		Msgs: uint64(len(c.index)), Bytes: c.state.Bytes, Consumers: len(c.consumers),
		FirstSeq: c.last + 1, FirstTime: c.state.FirstTime, LastSeq: c.last, LastTime: c.state.LastTime,
	}
	if len(c.index) > 0 {
		state.FirstSeq = c.index[0].seq
	}
	return state
}

func (c *streamCopy) writePreamble(w *snapshot.Writer) error {
	if err := w.Add(snapshot.Entry{Name: snapshot.StateEntry, Data: c.info.State}); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(c.consumers)) {
		data, err := json.Marshal(c.consumers[name])
		if err != nil {
			return err
		}
		if err := w.Add(snapshot.Entry{Name: snapshot.ConsumerPrefix + name, Data: data}); err != nil {
			return err
		}
	}
	return nil
}

func (c *streamCopy) writeMessages(ctx context.Context, w *snapshot.Writer, sources []string) error {
	wanted := c.index
	for _, source := range sources {
		err := scanFile(source, func(e snapshot.Entry) error {
			if len(wanted) == 0 || e.Seq != wanted[0].seq {
				return ctx.Err()
			}
			wanted = wanted[1:]
			return cmp.Or(w.Add(e), ctx.Err())
		})
		if err != nil {
			return err
		}
	}
	if len(wanted) > 0 {
		return fmt.Errorf("message %d is missing from the temporary files", wanted[0].seq)
	}
	return nil
}
