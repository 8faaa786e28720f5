package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/monitor"
	"github.com/catga/catga-go/embedded/internal/peering"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// lastCopyWait is how long a stream must lack a copy. One that is being created or deleted does so briefly.
const lastCopyWait = 2 * time.Second

// protectLastCopies returns an error if a stream is only on servers that are down. After their removal, nats-server would
// recreate it empty.
func (o RemoveOptions) protectLastCopies(ctx context.Context, sys *nats.Conn) error {
	if o.AcceptLoss {
		return nil
	}
	for begin := time.Now(); ; {
		isFinal := time.Since(begin) > lastCopyWait
		stranded, err := findStranded(ctx, sys)
		switch {
		case err != nil && isFinal:
			return fmt.Errorf("%w: cannot check that every stream has a copy on a running server: %w", ErrPeer, err)
		case err == nil && stranded == "":
			return nil
		case isFinal:
			return fmt.Errorf("%w: no running server has a copy of %s, which would come back empty: start the stopped servers, "+
				"run catga replicate 3, and remove one at a time; if their disks are gone, use --accept-loss or RemoveOptions.AcceptLoss",
				ErrPeer, stranded)
		}
		if !natsio.Sleep(ctx, replicaPollInterval) {
			return fmt.Errorf("%w: %w", ErrPeer, context.Cause(ctx))
		}
	}
}

// findStranded describes the streams of which no running server has a copy. It returns "" if there is none, or if no server
// takes a census.
func findStranded(ctx context.Context, sys *nats.Conn) (string, error) {
	s, err := surveyServers(ctx, sys, server.JSzOptions{Streams: true})
	if err != nil || s.managed == 0 {
		return "", err
	}
	reports := monitor.Collect[peering.Census](ctx, sys, wire.StreamCensus, nil, s.managed)
	if len(reports) < s.managed {
		return "", fmt.Errorf("%d of %d servers have answered %s", len(reports), s.managed, wire.StreamCensus)
	}
	var census peering.Census
	refilling := map[string][]string{}
	for _, r := range reports { // A new server may know of no stream yet.
		refilling[r.Data.Server] = r.Data.Refilling
		census.Count = max(census.Count, r.Data.Count)
		if r.Data.Names != nil {
			census.Names = r.Data.Names
		}
	}
	held := map[string]bool{}
	for holder, info := range s.kept {
		for name := range monitor.IndexStreams(&info) {
			if !slices.Contains(refilling[holder], name) {
				held[name] = true
			}
		}
	}
	if census.Names == nil && census.Count > len(held) {
		return fmt.Sprintf("%d of the %d streams (NATS names them only with a quorum)", census.Count-len(held), census.Count), nil
	}
	isSafe := func(name string) bool { return held[name] || wire.IsProbeStream(name) }
	return strings.Join(slices.DeleteFunc(census.Names, isSafe), ", "), nil
}
