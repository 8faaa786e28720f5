package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/monitor"
	"github.com/catga/catga-go/embedded/internal/peering"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// survey holds what the voting servers that are online report about their streams.
type survey struct {
	voters int // including those that are offline
	online []string
	kept   map[string]server.JSInfo
	// managed counts the servers that fit replicas and take a census. A plain nats-server does neither.
	managed int
}

func surveyServers(ctx context.Context, sys *nats.Conn, options server.JSzOptions) (survey, error) {
	all, err := listPeers(ctx, sys)
	if err != nil {
		return survey{}, err
	}
	s := survey{voters: len(all), kept: map[string]server.JSInfo{}}
	for _, p := range all {
		if p.Online {
			s.online = append(s.online, p.Name)
		}
	}
	silent := slices.Clone(s.online)
	err = monitor.Gather(ctx, sys, natsio.RequestTimeout, monitor.Ping("JSZ"), options, func(r monitor.Report[server.JSInfo]) bool {
		if at := slices.Index(silent, r.Server.Name); at >= 0 {
			silent = slices.Delete(silent, at, at+1)
			s.kept[r.Server.Name] = r.Data
			if r.Server.Metadata[wire.MetadataServers] != "" {
				s.managed++
			}
		}
		return len(silent) > 0
	})
	if err != nil {
		return survey{}, fmt.Errorf("no report of the streams on %s: %w", strings.Join(silent, ", "), err)
	}
	return s, nil
}

// describeMisfit names a stream whose configured replicas must change with the number of servers, or returns "".
func (s survey) describeMisfit() string {
	for _, info := range s.kept {
		for name, stream := range monitor.IndexStreams(&info) {
			if stream.Config == nil {
				continue
			}
			have, want := stream.Config.Replicas, peering.FitConfig(*stream.Config, s.voters).Replicas
			canRaise := s.managed == s.voters
			if want < have || (want > have && canRaise) {
				return fmt.Sprintf("stream %s is configured with %d replicas on %d servers", name, have, s.voters)
			}
		}
	}
	return ""
}
