package dashboard

import (
	"errors"
	"fmt"
	"math"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/wire"
)

// streamLimits is [cluster.StreamLimits] in the units of the API.
type streamLimits struct {
	MaxBytes      int64 `json:"max_bytes"`
	MaxAgeMS      int64 `json:"max_age_ms"`
	MaxPerSubject int64 `json:"max_per_subject"`
}

// stream is an entry in the response of GET streams. See [cluster.Stream].
type stream struct {
	Name     string    `json:"name"`
	NATSName string    `json:"nats_name"`
	Messages int64     `json:"messages"`
	Bytes    int64     `json:"bytes"`
	Oldest   time.Time `json:"oldest,omitzero"`
	Replicas int       `json:"replicas"`
	streamLimits
}

func streamOf(s cluster.Stream) stream {
	limits := streamLimits{s.Limits.MaxBytes, s.Limits.MaxAge.Milliseconds(), s.Limits.MaxPerSubject}
	if s.Limits.MaxAge < 0 {
		limits.MaxAgeMS = -1
	}
	return stream{s.Name, s.NATSName, s.Messages, s.Bytes, s.Oldest.UTC(), s.Replicas, limits}
}

func (h *handler) serveStreams(r *http.Request) (any, error) {
	all, err := h.inspector.node.Streams().List(r.Context())
	streams := make([]stream, len(all))
	for i, s := range all {
		streams[i] = streamOf(s)
	}
	return map[string]any{"streams": streams}, err
}

func (h *handler) updateStream(r *http.Request) (any, error) {
	var q struct {
		streamLimits
		Force bool `json:"force"`
	}
	update := h.inspector.node.Streams().Update
	switch err := decodeRequest(r, &q); {
	case err != nil:
		return nil, err
	case q.streamLimits == streamLimits{}:
		return nil, badRequest(`Specify "max_bytes", "max_age_ms" or "max_per_subject".`)
	case q.MaxAgeMS > math.MaxInt64/int64(time.Millisecond):
		return nil, badRequest(`"max_age_ms" is too large. Use -1 for no limit.`)
	case q.Force:
		if err := h.authorize(r, Discard); err != nil {
			return nil, asForbidden(err)
		}
		update = h.inspector.node.Streams().ForceUpdate
	}
	s, err := update(r.Context(), r.PathValue("name"), cluster.StreamLimits{
		MaxBytes: q.MaxBytes, MaxAge: time.Duration(max(q.MaxAgeMS, -1)) * time.Millisecond, MaxPerSubject: q.MaxPerSubject,
	})
	if p, ok := errors.AsType[*Problem](h.inspector.explainError(err)); ok {
		return nil, &Problem{p.Status, p.Code, rewordRefusal(p.Message, wire.Cluster(h.inspector.node.Cluster()))}
	}
	return streamOf(s), err
}

var (
	rawSize    = regexp.MustCompile(`\b\d{4,} bytes\b`)
	identifier = regexp.MustCompile(`[\w-]+`)
)

// rewordRefusal gives the sizes and the streams in an error the units and the names that the Streams page uses.
func rewordRefusal(text string, names wire.Cluster) string {
	text = rawSize.ReplaceAllStringFunc(text, func(raw string) string {
		size, _ := strconv.ParseFloat(strings.TrimSuffix(raw, " bytes"), 64) // The pattern matches only digits.
		units := []string{"B", "KiB", "MiB", "GiB", "TiB"}
		for size >= 1024 && len(units) > 1 {
			size /= 1024
			units = units[1:]
		}
		return fmt.Sprint(math.Ceil(size*10)/10, " ", units[0]) // A minimum that was rounded down would be refused again.
	})
	return identifier.ReplaceAllStringFunc(text, func(name string) string {
		if s, _ := names.LookupStream(name); s.Name == name {
			return s.Short
		}
		return name
	})
}
