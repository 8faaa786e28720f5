package provision

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/wire"
)

// configuredStores holds the stream names of the state stores for which the nodes of a connection have chosen a size.
type configuredStores struct{ sync.Map }

// ExpectStore makes the plan leave space for a state store whose size [Options.Configure] chooses, before the store is
// opened. The connection remembers it, because the registry and the router of a node know only that function.
func ExpectStore(nc *nats.Conn, stream string) {
	natsio.StateOf[configuredStores](nc).Store(stream, nil)
}

// listChosenSizes returns the sizes that the user has chosen for the cluster's streams, apart from those in missing.
func (a *provisioner) listChosenSizes(missing []jetstream.StreamConfig) map[string]int64 {
	var known []jetstream.StreamConfig
	for l := range wire.Layout() {
		known = append(known, Config(a.Cluster, l.Stream, jetstream.StreamConfig{}))
	}
	for name := range natsio.StateOf[configuredStores](a.nc).Range {
		if s, _ := a.Cluster.LookupStream(name.(string)); s.Store != "" {
			subjects := []string{a.Cluster.StateBucket(s.Store).KeySubject(">")}
			known = append(known, jetstream.StreamConfig{Name: s.Name, Subjects: subjects})
		}
	}

	sizes := map[string]int64{}
	for _, c := range known {
		isMissing := slices.ContainsFunc(missing, func(other jetstream.StreamConfig) bool { return other.Name == c.Name })
		if size := a.chosenSize(c); size > 0 && !isMissing {
			sizes[c.Name] = size
		}
	}
	return sizes
}

// listClaims returns the input of planSizes. mayGrow says whether the streams can count on being enlarged later.
func (a *provisioner) listClaims(ctx context.Context, missing []jetstream.StreamConfig, q quota, mayGrow bool) (claims []claim) {
	for _, c := range missing {
		_, isOurs := a.Cluster.LookupStream(c.Name)
		mayUpdate := access.Allows(ctx, a.nc, "$JS.API.STREAM.UPDATE."+c.Name)

		claims = append(claims, claim{
			name:        c.Name,
			want:        min(a.wantedSize(c), q.perStream),
			isRequested: a.MaxBytes > 0 || !isOurs, // The user's own streams never grow, because Catga does not write to them.
			chosen:      a.chosenSize(c),
			canGrow:     mayGrow && mayUpdate && isOurs && !keepsFirstSize(c.Name),
		})
	}
	return claims
}

// usualSize returns the size of a stream on large machines with ample storage.
func (a *provisioner) usualSize(c jetstream.StreamConfig) int64 {
	return cmp.Or(max(c.MaxBytes, 0), a.MaxBytes, defaultBytes)
}

// wantedSize returns the size of a stream on these servers, if they have ample storage.
func (a *provisioner) wantedSize(c jetstream.StreamConfig) int64 {
	s, isOurs := a.Cluster.LookupStream(c.Name)
	hasOwnSize := c.MaxBytes > 0 && !isOurs
	if a.MaxBytes > 0 || hasOwnSize {
		return a.usualSize(c)
	}
	return fitServers(a.usualSize(c), s, a.capacity)
}

// chosenSize returns the size that Configure gives a stream, or 0.
func (a *provisioner) chosenSize(c jetstream.StreamConfig) int64 {
	c.MaxBytes = 0
	a.Configure(&c)
	return max(c.MaxBytes, 0)
}
