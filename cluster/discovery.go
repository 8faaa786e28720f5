package cluster

import (
	"encoding/json"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"

	"github.com/catga/catga-go/internal/wire"
)

// discovery implements the NATS services API, so that members and their kinds appear in "nats micro ls", "info",
// "stats" and "ping".
type discovery struct {
	mu   sync.Mutex
	subs []*nats.Subscription
}

// start subscribes to the services API. The node works without it, so a failure is only logged. Package nats.go/micro
// is not used, because it would generate its own ID and take over the callbacks of the connection.
func (d *discovery) start(n *Node) {
	d.mu.Lock()
	defer d.mu.Unlock()
	const all = micro.APIPrefix + ".*" // The wildcard matches PING, INFO and STATS.
	for _, subject := range []string{all, all + "." + n.cfg.Cluster, all + "." + n.cfg.Cluster + "." + n.id} {
		sub, err := n.nc.Subscribe(subject, n.handleServiceRequest)
		if err != nil {
			n.cfg.Log.Warn("cannot subscribe to the NATS services API; nats micro will not list this node",
				"cluster", n.cfg.Cluster, "node", n.id, "subject", subject, "err", err)
			continue
		}
		d.subs = append(d.subs, sub)
	}
}

func (d *discovery) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, sub := range d.subs {
		_ = sub.Unsubscribe() // The connection may already be closed.
	}
	d.subs = nil
}

// handleServiceRequest replies to a request of the services API, unless the node is not a member.
func (n *Node) handleServiceRequest(m *nats.Msg) {
	self, known := n.View().Member(n.id)
	if m.Reply == "" || !known || self.State == Offline {
		return
	}
	var answer any
	switch identity := n.serviceIdentity(self); strings.Split(m.Subject, ".")[1] {
	case micro.PingVerb.String():
		answer = micro.Ping{ServiceIdentity: identity, Type: micro.PingResponseType}
	case micro.InfoVerb.String():
		answer = micro.Info{
			ServiceIdentity: identity, Type: micro.InfoResponseType,
			Description: "node of the Catga cluster " + n.cfg.Cluster, Endpoints: n.serviceEndpoints(),
		}
	case micro.StatsVerb.String():
		answer = micro.Stats{
			ServiceIdentity: identity, Type: micro.StatsResponseType,
			Started: self.Started.UTC(), Endpoints: n.endpointStats(),
		}
	default:
		return
	}
	body, err := json.Marshal(answer)
	if err == nil {
		err = m.Respond(body)
	}
	if err != nil {
		n.cfg.Log.Warn("cannot reply to a NATS services API request",
			"cluster", n.cfg.Cluster, "node", n.id, "subject", m.Subject, "bytes", len(body), "err", err)
	}
}

// semver matches a semantic version. Clients of the services API discard a reply with any other version string.
var semver = regexp.MustCompile(`^(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*)` +
	`(?:-((?:0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*)(?:\.(?:0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*))*))?` +
	`(?:\+([0-9a-zA-Z-]+(?:\.[0-9a-zA-Z-]+)*))?$`)

// serviceIdentity presents the cluster as a service, and the node as one instance of it.
func (n *Node) serviceIdentity(self Member) micro.ServiceIdentity {
	version := strings.TrimPrefix(self.Metadata["version"], "v")
	if !semver.MatchString(version) {
		version = "0.0.0"
	}
	metadata := map[string]string{}
	maps.Copy(metadata, self.Metadata)
	metadata[wire.ServiceIncarnation] = strconv.FormatUint(self.Incarnation, 10)
	metadata[wire.ServiceToken] = n.parts.Registry.Load().Self().Token
	metadata[wire.ServiceState] = string(self.State)
	if self.Endpoint != "" {
		metadata[wire.ServiceEndpoint] = self.Endpoint
	}
	return micro.ServiceIdentity{Name: n.cfg.Cluster, ID: n.id, Version: version, Metadata: metadata}
}

// serviceEndpoints returns one endpoint per kind. The result is never nil, because clients reject a JSON null.
func (n *Node) serviceEndpoints() []micro.EndpointInfo {
	all := []micro.EndpointInfo{}
	for _, kind := range n.router.Kinds() {
		all = append(all, micro.EndpointInfo{
			Name: wire.Dashed(kind), Subject: wire.Cluster(n.cfg.Cluster).CallSubject(kind), QueueGroup: wire.QueueGroup,
			Metadata: map[string]string{"kind": kind, "work_subject": wire.Cluster(n.cfg.Cluster).Subject(wire.WorkQueue, kind)},
		})
	}
	return all
}

// endpointStats returns the statistics of each kind in the format of the services API.
func (n *Node) endpointStats() []*micro.EndpointStats {
	all := []*micro.EndpointStats{}
	for _, s := range n.Stats() {
		// Encoding integers and a bool cannot fail.
		data, _ := json.Marshal(kindData{s.Received, s.Calls, s.Failed, s.Retried, s.Dead, s.InFlight, s.Paused})
		all = append(all, &micro.EndpointStats{
			Name: wire.Dashed(s.Kind), Subject: wire.Cluster(n.cfg.Cluster).CallSubject(s.Kind), QueueGroup: wire.QueueGroup,
			NumRequests: int(s.Received + s.Calls), NumErrors: int(s.Failed), LastError: s.LastError,
			ProcessingTime: s.Total, AverageProcessingTime: s.Mean, Data: data,
		})
	}
	return all
}

// kindData holds the fields of KindStats that the services API has no place for.
type kindData struct {
	Received uint64 `json:"received"`
	Calls    uint64 `json:"calls"`
	Failed   uint64 `json:"failed"`
	Retried  uint64 `json:"retried"`
	Dead     uint64 `json:"dead"`
	InFlight int    `json:"in_flight"`
	Paused   bool   `json:"paused"`
}
