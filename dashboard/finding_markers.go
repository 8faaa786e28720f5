package dashboard

import "github.com/catga/catga-go/internal/natsio/provision"

// markerFindings reports the state stores that have delete markers.
func markerFindings(s *State) (out []Finding) {
	for _, stream := range s.evidence.storage().marked {
		out = append(out, Finding{
			Level: "warn", Code: codeStoreMarkers, Title: stream + " can lose updates", Subject: stream,
			Detail: "This state store has delete markers. NATS writes one when a key expires, even if the key has just been " +
				"updated, and so erases the new value. Keys also expire without markers, and Watch reports that.",
			fix: provision.SuggestMarkerFix(stream),
		})
	}
	return out
}
