package provision

import (
	"cmp"
	"slices"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// configuredStores holds the stream names of the state stores for which the nodes of a connection have chosen a size.
type configuredStores struct{ sync.Map }

// ExpectStore makes the plan leave space for a state store whose size [Options.Configure] chooses, before the store is
// opened. The connection remembers it, because the registry and the router of a node know only that function.
func ExpectStore(nc *nats.Conn, stream string) {
	natsio.StateOf[configuredStores](nc).Store(stream, nil)
}

// listExpectedStores returns the cluster's streams among those that were passed to ExpectStore.
func (a *provisioner) listExpectedStores() (streams []string) {
	for name := range natsio.StateOf[configuredStores](a.nc).Range {
		s, _ := a.Cluster.LookupStream(name.(string))
		if s.Store != "" && a.chosenSize(a.describeStore(s.Name)) > 0 {
			streams = append(streams, s.Name)
		}
	}
	slices.Sort(streams)
	return streams
}

// describeStore returns the name and the subjects of a state store's stream, for Configure.
func (a *provisioner) describeStore(stream string) jetstream.StreamConfig {
	s, _ := a.Cluster.LookupStream(stream)
	return jetstream.StreamConfig{Name: stream, Subjects: []string{a.Cluster.StateBucket(s.Store).KeySubject(">")}}
}

// listClaims returns the input of planSizes: the layout, the given state stores, the other streams that are created now,
// and as many further stores as the plan expects.
func (a *provisioner) listClaims(now []jetstream.StreamConfig, stores []string, q quota) (claims []claim) {
	add := func(c jetstream.StreamConfig, r rank) {
		s := stageLater
		if i := slices.IndexFunc(now, func(other jetstream.StreamConfig) bool { return other.Name == c.Name }); i >= 0 {
			c, s = now[i], stageNow
		} else if _, exists := a.existing[c.Name]; exists {
			s = stageExists
		}

		next := claim{name: c.Name, rank: r, stage: s, want: min(a.wantedSize(c), q.perStream)}
		if s != stageExists {
			next.isRequested = a.hasRequestedSize(c)
			next.chosen = a.chosenSize(c)
		}
		claims = append(claims, next)
	}

	for _, size := range listLayoutSizes() {
		if a.Cluster == "" {
			break
		}
		c := Config(a.Cluster, size.stream, jetstream.StreamConfig{MaxBytes: size.bytes})
		if size.stream == wire.Later && a.MaxBytes > 0 {
			c.MaxBytes = min(c.MaxBytes, a.MaxBytes)
		}
		r := rankRequired
		if _, l, _ := wire.ParseStream(c.Name); l.OnDemand {
			r = rankFeature
		}
		add(c, r)
	}

	storeCount := len(stores)
	for _, name := range stores {
		add(a.describeStore(name), rankExtra)
	}
	for _, c := range now {
		if slices.ContainsFunc(claims, func(other claim) bool { return other.name == c.Name }) {
			continue
		}
		add(c, rankExtra)
		if s, _ := a.Cluster.LookupStream(c.Name); s.Store != "" {
			storeCount++
		}
	}

	anyStore := jetstream.StreamConfig{Name: a.Cluster.StateBucket("any").Stream()}
	for range plannedStores - storeCount {
		claims = append(claims, claim{rank: rankExtra, stage: stageLater, want: min(a.wantedSize(anyStore), q.perStream)})
	}
	return claims
}

// usualSize returns the size of a stream on large machines with ample storage.
func (a *provisioner) usualSize(c jetstream.StreamConfig) int64 {
	return cmp.Or(max(c.MaxBytes, 0), a.MaxBytes, defaultBytes)
}

// wantedSize returns the size of a stream on these servers, if they have ample storage.
func (a *provisioner) wantedSize(c jetstream.StreamConfig) int64 {
	if a.hasRequestedSize(c) {
		return a.usualSize(c)
	}
	s, _ := a.Cluster.LookupStream(c.Name)
	return fitServers(a.usualSize(c), s, a.capacity)
}

// chosenSize returns the size that Configure gives a stream, or 0.
func (a *provisioner) chosenSize(c jetstream.StreamConfig) int64 {
	c.MaxBytes = 0
	a.Configure(&c)
	return max(c.MaxBytes, 0)
}

// hasRequestedSize reports whether the wanted size of a stream comes from the user, and is not a default.
func (a *provisioner) hasRequestedSize(c jetstream.StreamConfig) bool {
	if a.MaxBytes > 0 {
		return true
	}
	_, isOurs := a.Cluster.LookupStream(c.Name)
	return c.MaxBytes > 0 && !isOurs
}
