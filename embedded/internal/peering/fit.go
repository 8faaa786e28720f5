package peering

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// nats-server refuses new consumers, and thereby new nodes, on a stream that wants more replicas than there are servers. After
// a removal, the leader of each stream therefore lowers its replicas, and raises them again when servers are added. Operators
// cannot do that, because the system account has no access to streams. A server that is merely down still counts.

const fitInterval = time.Second

// FitConfig returns the configuration that a stream should have in a cluster with that many voting servers.
func FitConfig(c server.StreamConfig, voters int) server.StreamConfig {
	if voters < 2 { // The change would start a Raft group, which elects no leader on a server without routes.
		return c
	}
	var fitted, original int
	_, err := fmt.Sscanf(c.Metadata[wire.MetadataFittedReplicas], "%d/%d", &fitted, &original)
	if err != nil || fitted != c.Replicas || original < fitted { // A number that someone has chosen since then stays.
		original = c.Replicas
	}
	metadata := map[string]string{}
	maps.Copy(metadata, c.Metadata)
	delete(metadata, wire.MetadataFittedReplicas)
	c.Replicas, c.Metadata = min(original, voters), metadata
	if c.Replicas < original {
		metadata[wire.MetadataFittedReplicas] = fmt.Sprintf("%d/%d", c.Replicas, original)
	}
	return c
}

// FitReplicas applies FitConfig whenever the number of voters has changed, until ctx is done.
func FitReplicas(ctx context.Context, i *instance.Instance) {
	for fitted := 0; natsio.Sleep(ctx, fitInterval); {
		voters := len(nameVoters(i, nil)) + 1
		if voters == fitted || !i.NATS.JetStreamIsCurrent() {
			continue
		}
		fitted = 0
		if fitStreams(ctx, i, voters) {
			fitted = voters
		}
	}
}

// fitStreams updates the streams that this server leads. It is done once its other streams fit too, because leaders can change.
func fitStreams(ctx context.Context, i *instance.Instance, voters int) (isDone bool) {
	streams, err := i.ListStreams(server.JSzOptions{Config: true})
	isDone = err == nil
	for name, s := range streams {
		if s.Config == nil || s.Cluster == nil {
			continue
		}
		want := FitConfig(*s.Config, voters)
		if want.Replicas == s.Config.Replicas {
			continue
		}
		isDone = false
		wouldDropCopy := want.Replicas < len(s.Cluster.Replicas)+1
		if s.Cluster.Leader != i.NATS.Name() || s.Cluster.Desired != nil || wouldDropCopy {
			continue
		}
		if updateStream(ctx, i, want) == nil { // A new server takes no replicas at first. The next round retries.
			i.Spec.Log.Info("changed the replicas of a stream to fit the number of servers",
				"stream", name, "from", s.Config.Replicas, "to", want.Replicas)
		}
	}
	return isDone
}

// updateStream uses the types of nats-server, because those of nats.go would drop the settings that they lack.
func updateStream(ctx context.Context, i *instance.Instance, c server.StreamConfig) error {
	nc, err := i.Connect()
	if err != nil {
		return err
	}
	defer nc.Close()
	request, err := json.Marshal(c)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
	defer cancel()
	reply, err := nc.RequestWithContext(ctx, fmt.Sprintf(server.JSApiStreamUpdateT, c.Name), request)
	if err != nil {
		return err
	}
	var response server.ApiResponse
	if err := json.Unmarshal(reply.Data, &response); err != nil {
		return err
	}
	return response.ToError()
}
