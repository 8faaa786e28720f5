package dashboard

import (
	"fmt"

	"github.com/catga/catga-go/internal/capacity"
)

// This file has no clock and does no I/O.

func nameDivergence(d capacity.Divergence) string { return "divergent " + d.Server + " " + d.Stream }

// divergenceFindings reports the replicas that have other messages than their peers.
func divergenceFindings(s *State) (out []Finding) {
	for _, d := range s.evidence.storage().divergent {
		f := Finding{
			Level: "bad", Code: codeReplicaDiffers, Server: d.Server, Since: s.evidence.since(nameDivergence(d)), Lasts: true,
			Title: fmt.Sprintf("The replica of %s on NATS server %s differs from the others", d.Stream, d.Server),
			Detail: fmt.Sprintf("It lacks %s, although it is current. They are lost if it leads the stream.",
				formatCount(int(-d.Surplus), "message")),
			fix: fmt.Sprintf("# Check its disk. If all servers are up, stop %s, move jetstream/*/streams/%s out of its data directory,\n"+
				"# and start it. It then copies the stream from the others.\ncatga servers", d.Server, d.Stream),
		}
		if d.Surplus > 0 {
			f.Level = "warn"
			f.Detail = fmt.Sprintf("It has %s that the others have removed or lost.", formatCount(int(d.Surplus), "message"))
		}
		out = append(out, f)
	}
	return out
}
