package backup

import (
	"cmp"
	"time"

	"github.com/catga/catga-go/internal/wire"
)

// This file derives the lineage of data. It has no clock and does no I/O.
//
// The lineage tells a cluster that was restored from one that has started empty. It is the time at which the first members
// bucket of the account was created, so it needs no write and exists for the data of every release. A restore creates the
// bucket anew, and therefore records the lineage in its metadata.

const lineageLayout = "2006-01-02T15:04:05.000Z"

// Lineage accumulates the lineage of the streams of an account. It stays empty if the account has no Catga cluster.
type Lineage string

// Add considers one stream.
func (l *Lineage) Add(stream string, created time.Time, metadata map[string]string) {
	if !isMembersBucket(stream) {
		return
	}
	origin := Lineage(cmp.Or(metadata[wire.MetadataLineage], created.UTC().Format(lineageLayout)))
	if *l == "" || origin < *l {
		*l = origin
	}
}

func isMembersBucket(stream string) bool {
	_, l, ok := wire.ParseStream(stream)
	return ok && l.Stream == wire.Members
}
