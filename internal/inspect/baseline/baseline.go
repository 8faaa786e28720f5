// Package baseline stores how many keys each spread has had. The lists themselves are only in the memory of the nodes, so after
// a deployment nothing else could tell that a spread has lost them.
package baseline

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// minKeys is the length from which a list is not expected to become empty in one step.
	minKeys = 3
	// A record expires by itself, so that a spread which was removed on purpose needs no command.
	refreshAfter = 10 * time.Minute
	lifetime     = 25 * time.Minute
)

// Record is what a node has stored for a spread. The zero value means nothing.
type Record struct {
	Keys int // the length of the latest list that was not empty
	At   time.Time
}

// IsOutdated reports whether the record must be replaced. keys is the length of the latest list that was not empty, and isEmpty
// reports that the present one is.
func (r Record) IsOutdated(keys int, isEmpty bool, now time.Time) bool {
	if keys < minKeys {
		return keys > 0 && (r.Keys == 0 || r.Keys >= minKeys)
	}
	return !isEmpty && (r.Keys < minKeys || now.Sub(r.At) >= refreshAfter)
}

// Store replaces the record of a spread.
func Store(ctx context.Context, nc *nats.Conn, c wire.Cluster, spread string, keys int) error {
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	_, err = write.Publish(ctx, js, &nats.Msg{
		Subject: c.BaselineSubject(spread),
		Header:  nats.Header{jetstream.MsgRollup: {jetstream.MsgRollupSubject}, wire.HeaderTTL: {lifetime.String()}},
		Data:    []byte(strconv.Itoa(keys)),
	})
	return err
}

// Read returns the number of keys of each spread that is expected to have some.
func Read(ctx context.Context, nc *nats.Conn, c wire.Cluster) (map[string]int, error) {
	records, err := read.CurrentMatches(ctx, nc, c.Stream(wire.Later), c.BaselineSubject(">"))
	all := map[string]int{}
	for subject, m := range records {
		if keys, _ := strconv.Atoi(string(m.Data)); keys >= minKeys {
			all[strings.TrimPrefix(subject, c.BaselineSubject(""))] = keys
		}
	}
	return all, err
}
