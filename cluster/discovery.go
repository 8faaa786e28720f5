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

// discovery answers like a NATS service, so the members and their kinds show up in "nats micro ls",
// "info", "stats" and "ping".
type discovery struct {
	mu   sync.Mutex
	subs []*nats.Subscription
}

// start begins to answer. The node works without it, so a failure is only logged. A service of nats.go/micro would
// make up its own id and take over the callbacks of the connection.
func (d *discovery) start(n *Node) {
	d.mu.Lock()
	defer d.mu.Unlock()
	const all = micro.APIPrefix + ".*" // a subject for each verb
	for _, subject := range []string{all, all + "." + n.cfg.Cluster, all + "." + n.cfg.Cluster + "." + n.id} {
		sub, err := n.nc.Subscribe(subject, n.describe)
		if err != nil {
			n.cfg.Log.Warn("the node does not show up among the NATS services", "cluster", n.cfg.Cluster, "node", n.id, "subject", subject, "err", err)
			continue
		}
		d.subs = append(d.subs, sub)
	}
}

func (d *discovery) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, sub := range d.subs {
		_ = sub.Unsubscribe() // the connection may be closed
	}
	d.subs = nil
}

// describe answers a request of the services API. A node that is not a member is silent.
func (n *Node) describe(m *nats.Msg) {
	self, known := n.View().Member(n.id)
	if m.Reply == "" || !known || self.State == Offline {
		return
	}
	var answer any
	switch who := n.identity(self); strings.Split(m.Subject, ".")[1] {
	case micro.PingVerb.String():
		answer = micro.Ping{ServiceIdentity: who, Type: micro.PingResponseType}
	case micro.InfoVerb.String():
		answer = micro.Info{
			ServiceIdentity: who, Type: micro.InfoResponseType,
			Description: "node of the Catga cluster " + n.cfg.Cluster, Endpoints: n.endpoints(),
		}
	case micro.StatsVerb.String():
		answer = micro.Stats{ServiceIdentity: who, Type: micro.StatsResponseType, Started: self.Started.UTC(), Endpoints: n.endpointStats()}
	default:
		return
	}
	body, err := json.Marshal(answer)
	if err == nil {
		err = m.Respond(body)
	}
	if err != nil {
		n.cfg.Log.Warn("cannot answer as a NATS service", "cluster", n.cfg.Cluster, "node", n.id, "subject", m.Subject, "bytes", len(body), "err", err)
	}
}

// semver is the pattern of semver.org. Clients drop an answer with any other version.
var semver = regexp.MustCompile(`^(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*)(?:-((?:0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*)(?:\.(?:0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*))*))?(?:\+([0-9a-zA-Z-]+(?:\.[0-9a-zA-Z-]+)*))?$`)

// identity returns the node as an instance of a service, which is the cluster.
func (n *Node) identity(self Member) micro.ServiceIdentity {
	version := strings.TrimPrefix(self.Metadata["version"], "v")
	if !semver.MatchString(version) {
		version = "0.0.0"
	}
	metadata := map[string]string{}
	maps.Copy(metadata, self.Metadata)
	metadata[wire.ServiceIncarnation] = strconv.FormatUint(self.Incarnation, 10)
	metadata[wire.ServiceState] = string(self.State)
	if self.Endpoint != "" {
		metadata[wire.ServiceEndpoint] = self.Endpoint
	}
	return micro.ServiceIdentity{Name: n.cfg.Cluster, ID: n.id, Version: version, Metadata: metadata}
}

// endpoints returns an endpoint for each kind. Clients want a list, also if it is empty.
func (n *Node) endpoints() []micro.EndpointInfo {
	all := []micro.EndpointInfo{}
	for _, kind := range n.router.Kinds() {
		all = append(all, micro.EndpointInfo{
			Name: wire.Dashed(kind), Subject: wire.Cluster(n.cfg.Cluster).CallSubject(kind), QueueGroup: wire.QueueGroup,
			Metadata: map[string]string{"kind": kind, "work_subject": wire.Cluster(n.cfg.Cluster).Subject(wire.WorkQueue, kind)},
		})
	}
	return all
}

// endpointStats returns what the node has done for each kind.
func (n *Node) endpointStats() []*micro.EndpointStats {
	all := []*micro.EndpointStats{}
	for _, s := range n.Stats() {
		data, _ := json.Marshal(kindData{s.Received, s.Calls, s.Failed, s.Retried, s.Dead, s.InFlight, s.Paused}) // numbers
		all = append(all, &micro.EndpointStats{
			Name: wire.Dashed(s.Kind), Subject: wire.Cluster(n.cfg.Cluster).CallSubject(s.Kind), QueueGroup: wire.QueueGroup,
			NumRequests: int(s.Received + s.Calls), NumErrors: int(s.Failed), LastError: s.LastError,
			ProcessingTime: s.Total, AverageProcessingTime: s.Mean, Data: data,
		})
	}
	return all
}

// kindData is what KindStats has beyond the services API.
type kindData struct {
	Received uint64 `json:"received"`
	Calls    uint64 `json:"calls"`
	Failed   uint64 `json:"failed"`
	Retried  uint64 `json:"retried"`
	Dead     uint64 `json:"dead"`
	InFlight int    `json:"in_flight"`
	Paused   bool   `json:"paused"`
}
