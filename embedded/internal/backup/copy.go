package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/snapshot"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// These files exist only in the workDir.
	baseFile = "base" // the server's snapshot
	tailFile = "tail" // the messages that were stored later

	pageSize, pageBytes = 1000, 1 << 20
	progressBytes       = 4 << 20 // between two reports
)

// version identifies the contents of a stream: a write raises the sequence, and a removal lowers the count.
type version struct{ lastSeq, msgs uint64 }

func versionOf(s jetstream.StreamState) version { return version{s.LastSeq, s.Msgs} }

// indexEntry stands for a message in one of the files of a copy.
type indexEntry struct{ seq, subjectHash uint64 }

// streamCopy is the local copy of a stream. It has every message up to last that the stream still has.
type streamCopy struct {
	nc        *nats.Conn
	name, dir string
	listed    *jetstream.StreamInfo // from before the snapshot
	seed      maphash.Seed

	info   snapshot.Info
	opaque bool    // whether the snapshot has a format that cannot be amended
	base   version // of the stream when the snapshot began

	state     jetstream.StreamState // when the latest catch-up began
	synced    version               // The copy is exact if the stream still has this version.
	last      uint64
	index     []indexEntry // the messages that are not known to be removed, in order
	consumers map[string]consumer

	// mayLackKeys is set by a page of a state store that stops short of its replica's end. That page omits the keys that were
	// rewritten later, and the end of a replica that lags behind would not have them either.
	mayLackKeys bool

	tailFile *os.File
	tail     *snapshot.Writer
}

func newStreamCopy(nc *nats.Conn, info *jetstream.StreamInfo, parent string) *streamCopy {
	return &streamCopy{
		nc: nc, name: info.Config.Name, dir: filepath.Join(parent, info.Config.Name), listed: info,
		seed: maphash.MakeSeed(), consumers: map[string]consumer{},
	}
}

func (c *streamCopy) path(file string) string { return filepath.Join(c.dir, file) }

// isOf reports whether info, which may be nil, describes the stream that was copied.
func (c *streamCopy) isOf(info *jetstream.StreamInfo) bool {
	return info != nil && info.Created.Equal(c.listed.Created) && reflect.DeepEqual(info.Config, c.listed.Config)
}

// isExact reports whether the copy equals the stream in info. A page from a follower can be ahead of the leader's report.
func (c *streamCopy) isExact(info *jetstream.StreamInfo) bool {
	return c.synced == versionOf(info.State) && c.last <= info.State.LastSeq
}

func (c *streamCopy) hasChanges() bool { return c.synced != c.base || c.last != c.base.lastSeq }

// receiveSnapshot stores, verifies and indexes the server's snapshot.
func (c *streamCopy) receiveSnapshot(ctx context.Context, report func(bytes uint64)) error {
	if err := os.Mkdir(c.dir, 0o700); err != nil {
		return err
	}
	err := writeSynced(c.path(baseFile), func(file io.Writer) error {
		ctx, cancel := context.WithCancel(ctx)
		r, w := io.Pipe()
		var receiving sync.WaitGroup
		defer receiving.Wait()
		defer cancel()
		defer r.Close()
		receiving.Go(func() {
			w.CloseWithError(whileConnected(ctx, c.nc, func(ctx context.Context) (err error) {
				c.info, err = snapshot.Receive(ctx, c.nc, c.name, io.MultiWriter(file, w))
				return err
			}))
		})
		return c.indexSnapshot(r, report)
	})
	if err != nil {
		return err
	}
	if err := json.Unmarshal(c.info.State, &c.state); err != nil {
		return err
	}
	c.base = versionOf(c.state)
	c.synced = c.base
	c.last = c.state.LastSeq
	return nil
}

func (c *streamCopy) indexSnapshot(r io.Reader, report func(bytes uint64)) error {
	var size, reported uint64
	needsIndex := isInCut(c.name) || isForeignBucket(c.listed)
	err := snapshot.Scan(r, func(e snapshot.Entry) error {
		if e.Seq == 0 {
			return c.addConsumer(e)
		}
		if needsIndex {
			c.index = append(c.index, indexEntry{e.Seq, maphash.String(c.seed, e.Name)})
		}
		size += e.Size()
		if size-reported >= progressBytes {
			reported = size
			report(size)
		}
		return nil
	})
	c.opaque = errors.Is(err, snapshot.ErrFormat)
	if err == nil || c.opaque {
		_, err = io.Copy(io.Discard, r) // The outcome of the transfer follows the data.
	}
	return err
}

// catchUp applies at least the changes that have led to info.
func (c *streamCopy) catchUp(ctx context.Context, info *jetstream.StreamInfo) error {
	if c.synced == versionOf(info.State) {
		return nil
	}
	if err := c.readThrough(ctx, info.State.LastSeq); err != nil {
		return err
	}
	if err := c.dropRemoved(ctx, info.State); err != nil {
		return err
	}
	c.state = info.State
	c.synced = versionOf(info.State)
	return nil
}

// readThrough adds the messages up to a sequence that the stream has reached, and possibly more.
func (c *streamCopy) readThrough(ctx context.Context, seq uint64) error {
	defer c.dropReplaced(len(c.index))
	for c.last < seq {
		if _, err := c.readPage(ctx, seq); err != nil {
			return err
		}
	}
	return nil
}

// readToEnd is like readThrough, but continues until no message follows. Only then does the copy have the successor of
// every message that was replaced before it could be read.
func (c *streamCopy) readToEnd(ctx context.Context, seq uint64) error {
	defer c.dropReplaced(len(c.index))
	for {
		atEnd, err := c.readPage(ctx, seq)
		if err != nil {
			return err
		}

		if atEnd && c.mayLackKeys {
			seq, err = c.readFurthestEnd(ctx)
			if err != nil {
				return err
			}
			c.mayLackKeys = false
		}
		if atEnd && c.last >= seq {
			return nil
		}
	}
}

// readFurthestEnd returns a sequence that no replica had passed before the call.
func (c *streamCopy) readFurthestEnd(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*natsio.RequestTimeout)
	defer cancel()
	if err := read.AwaitApplied(ctx, c.nc, c.name); err != nil {
		return 0, err
	}

	js, _ := jetstream.New(c.nc) // Only options can make it fail.
	info, err := read.CurrentInfo(ctx, js, c.name)
	if err != nil {
		return 0, err
	}
	return info.State.LastSeq, nil
}

// readPage adds the next messages, and reports whether the replica that served them had no more.
func (c *streamCopy) readPage(ctx context.Context, reached uint64) (atEnd bool, err error) {
	page, err := read.Page(ctx, c.nc, c.name, read.Query{Seq: c.last + 1, NextBySubj: ">", Batch: pageSize, MaxBytes: pageBytes})
	if err != nil {
		return false, err
	}
	if len(page) == 0 {
		c.last = max(c.last, reached)
		return true, nil
	}
	if c.tail == nil {
		if c.tailFile, err = os.OpenFile(c.path(tailFile), os.O_CREATE|os.O_WRONLY|os.O_EXCL, 0o600); err != nil {
			return false, err
		}
		c.tail = snapshot.NewWriter(c.tailFile)
	}
	for _, m := range page {
		e := snapshot.Entry{Name: m.Subject, Time: m.Time.UnixNano(), Seq: m.Seq, Header: encodeHeader(m.StoredHeader()), Data: m.Data}
		if err := c.tail.Add(e); err != nil {
			return false, err
		}
		c.index = append(c.index, indexEntry{m.Seq, maphash.String(c.seed, m.Subject)})
		c.last = m.Seq
	}

	atEnd = page[len(page)-1].Pending() == 0
	if !atEnd && wire.IsStateStream(c.name) && c.listed.Config.Replicas > 1 {
		c.mayLackKeys = true
	}
	return atEnd, nil
}

// encodeHeader returns headers as the server stores them.
func encodeHeader(h nats.Header) []byte {
	if len(h) == 0 {
		return nil
	}
	text := []byte("NATS/1.0\r\n")
	for _, name := range slices.Sorted(maps.Keys(h)) {
		for _, value := range h[name] {
			text = fmt.Appendf(text, "%s: %s\r\n", name, value)
		}
	}
	return append(text, "\r\n"...)
}

func (c *streamCopy) closeTail() {
	if c.tailFile != nil {
		_ = c.tailFile.Close() // Reading the file would reveal a lost write.
	}
}

func (c *streamCopy) discard() error {
	c.closeTail()
	return os.RemoveAll(c.dir)
}
