package provision

import (
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/wire"
)

// Earlier releases require delete markers in the buckets of members and heartbeats, where a marker can also erase a value
// that was stored an instant before. An erased heartbeat is replaced within 10 s, and no verdict relies on heartbeats
// alone. Only the record of an offline node expires. If that node rejoins in the same instant, it finds its record deleted
// and registers again.

// HasRiskyMarkers reports whether a stream is a state store with delete markers. nats-server writes the marker of an
// expired key without a condition, so it can erase the value that has just renewed the key.
func HasRiskyMarkers(cluster wire.Cluster, c jetstream.StreamConfig) bool {
	named, _ := cluster.LookupStream(c.Name)
	return named.Store != "" && c.SubjectDeleteMarkerTTL > 0 && BelongsTo(cluster, c)
}

// SuggestMarkerFix returns the command that turns off the delete markers of a stream.
func SuggestMarkerFix(stream string) string {
	return "nats stream edit " + stream + " --subject-del-markers-ttl=0s --force"
}

// warnOfMarkers only warns, because earlier releases open such a store.
func (a *provisioner) warnOfMarkers(have jetstream.StreamConfig) {
	if HasRiskyMarkers(a.Cluster, have) {
		a.Log.Warn("a state store has delete markers, which can erase an update of a key that is expiring: turn them off",
			"stream", have.Name, "fix", SuggestMarkerFix(have.Name), risk.Attr())
	}
}
