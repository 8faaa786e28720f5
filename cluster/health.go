package cluster

import (
	"context"
	"encoding/json"
	"net/http"
	"time"
)

// checkTimeout bounds the round trips to NATS of one health check.
const checkTimeout = 5 * time.Second

// quorumPatience outlasts an election, so that neither a failover nor a rolling restart fails /ready?quorum.
const quorumPatience = 15 * time.Second

// Health returns an HTTP handler that serves liveness, readiness and deep health checks. It is usable before
// [Node.Join]. Mount it under any path with [http.StripPrefix].
//
//	GET /live    200 until the node has stopped, then 503
//	GET /ready   200 if Status.Ready is true, even during a NATS outage; otherwise 503
//	GET /check   200 if Check succeeds within 5 s; otherwise 503
//
// Use /live and /ready as Kubernetes probes. Do not use /check as a probe: a NATS outage would take every node out of
// service.
//
// /ready?quorum also fails once a clustered NATS server in this process has had no quorum for 15 s. Use it as the
// readiness probe of a program that embeds its servers, so that a server that is cut off gets no requests. A lost quorum
// then takes all servers out of service. For a client or a standalone server, it is the same as /ready.
//
// The response body is JSON:
//
//	{
//	  "ok": false,                                    // false with every 503
//	  "reason": "leaving",                            // omitted when ok
//	  "cluster": "shop", "node": "orders-1",
//	  "status": {"live": true, "ready": false, ...},  // see Status
//	  "parts": [                                      // /check only
//	    {"name": "connection", "ok": true},
//	    {"name": "registry", "ok": true},             // JetStream is writable and the node is registered
//	    {"name": "consumers", "ok": false, "reason": "..."}
//	  ]
//	}
//
// If the node has not joined, the only part is "membership". If it is disconnected, the only part is "connection".
func (n *Node) Health() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /live", func(w http.ResponseWriter, _ *http.Request) {
		st := n.Status()
		n.writeHealth(w, st, st.Live, st.Reason, nil)
	})
	mux.HandleFunc("GET /ready", func(w http.ResponseWriter, r *http.Request) {
		st := n.Status()
		if st.Ready && r.URL.Query().Has("quorum") && isCutOff(st, n.runsVoter(), time.Now()) {
			n.writeHealth(w, st, false, "the NATS server in this process has no quorum", nil)
			return
		}
		n.writeHealth(w, st, st.Ready, st.Reason, nil)
	})
	mux.HandleFunc("GET /check", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), checkTimeout)
		defer cancel()
		var parts []partResponse
		reason := ""
		for _, p := range n.runChecks(ctx) {
			c := partResponse{Name: p.name, OK: p.err == nil}
			if p.err != nil {
				c.Reason = p.err.Error()
				if reason == "" {
					reason = c.Reason
				}
			}
			parts = append(parts, c)
		}
		n.writeHealth(w, n.Status(), reason == "", reason, parts)
	})
	return mux
}

// runsVoter reports whether the node is connected to a clustered server in its own process.
func (n *Node) runsVoter() bool {
	return n.nc.Opts.InProcessServer != nil && n.nc.ConnectedClusterName() != ""
}

// isCutOff reports whether a voter has lacked a quorum for too long. A stale view reveals that, because a quorum must
// confirm each read of the members.
func isCutOff(st Status, isVoter bool, now time.Time) bool {
	return isVoter && st.Stale && now.Sub(st.StaleSince) >= quorumPatience
}

// healthResponse is the JSON body of every health endpoint.
type healthResponse struct {
	OK      bool           `json:"ok"`
	Reason  string         `json:"reason,omitempty"`
	Cluster string         `json:"cluster"`
	Node    string         `json:"node"`
	Status  Status         `json:"status"`
	Parts   []partResponse `json:"parts,omitempty"`
}

// partResponse is the JSON form of a checkResult.
type partResponse struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Reason string `json:"reason,omitempty"`
}

func (n *Node) writeHealth(w http.ResponseWriter, st Status, ok bool, reason string, parts []partResponse) {
	h := healthResponse{OK: ok, Cluster: n.cfg.Cluster, Node: n.id, Status: st, Parts: parts}
	code := http.StatusOK
	if !ok {
		code, h.Reason = http.StatusServiceUnavailable, reason
	}
	body, err := json.Marshal(h)
	if err != nil { // Only a time outside the range of RFC 3339 can cause this.
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	_, _ = w.Write(append(body, '\n')) // The client may have disconnected.
}
