package overview

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/read"
)

// findStoppedStream returns since when a stream has stored nothing although nodes keep writing to it, or zero if there is
// none. That is how a full disk looks. A replicated stream elects another leader instead, so it is left out.
func findStoppedStream(ctx context.Context, js jetstream.JetStream, answers map[string]Answer) time.Time {
	longest := map[string]time.Duration{}
	for _, a := range answers {
		for stream, silence := range a.SilentStreams {
			longest[stream] = max(longest[stream], silence)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	var since time.Time
	for stream, silence := range longest {
		if !access.Allows(ctx, js.Conn(), "$JS.API.STREAM.INFO."+stream) {
			continue
		}
		info, err := read.CurrentInfo(ctx, js, stream)
		if err != nil || info.Config.Replicas > 1 || info.TimeStamp.Sub(info.State.LastTime) < access.MinSilence {
			continue
		}
		if began := info.TimeStamp.Add(-silence); since.IsZero() || began.Before(since) {
			since = began
		}
	}
	return since
}
