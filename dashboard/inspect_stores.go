package dashboard

import (
	"context"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/capacity"
	"github.com/catga/catga-go/internal/storage"
	"github.com/catga/catga-go/internal/wire"
)

// crowdedStore is a state store that is nearly full, or full.
type crowdedStore struct {
	capacity.Stream
	tombstones string // The result of storage.DescribeTombstones.
}

// isFull reports whether the store rejects new keys, or is about to.
func (s crowdedStore) isFull() bool { return s.Usable-s.Bytes < s.Usable/20 }

// readCrowdedStores returns the state stores among streams that are at least nearly full. A store that has not answered keeps
// its entry from the last sample.
func (i *Inspector) readCrowdedStores(ctx context.Context, r capacity.Report) (crowded []crowdedStore) {
	for _, s := range r.Streams {
		named, _ := wire.Cluster(i.node.Cluster()).LookupStream(s.NATSName)
		if named.Store != "" && float64(s.Bytes) > nearlyFull*float64(s.Usable) {
			crowded = append(crowded, crowdedStore{Stream: s})
		}
	}

	var reading sync.WaitGroup
	for n := range crowded {
		reading.Go(func() { crowded[n].tombstones = storage.DescribeTombstones(ctx, i.node.Conn(), crowded[n].NATSName) })
	}
	reading.Wait()

	for _, s := range r.Unanswered {
		if last, ok := i.outlook.findCrowdedStore(s.NATSName); ok {
			crowded = append(crowded, last)
		}
	}
	return crowded
}

// trackCrowdedStores tracks since when the stores of the outlook have been nearly full, and returns the full ones.
func (i *Inspector) trackCrowdedStores(now time.Time) (full []FullStream) {
	for _, s := range i.outlook.crowded {
		i.trackCondition("filling "+s.NATSName, true, now)
		if since := i.trackCondition("full "+s.NATSName, s.isFull(), now); s.isFull() {
			full = append(full, FullStream{Name: s.NATSName, Bytes: s.Bytes, MaxBytes: s.Usable, Since: since})
		}
	}
	return full
}

func (o outlook) findCrowdedStore(stream string) (crowdedStore, bool) {
	for _, s := range o.crowded {
		if s.NATSName == stream {
			return s, true
		}
	}
	return crowdedStore{}, false
}
