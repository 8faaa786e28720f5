package keys

import (
	"cmp"
	"context"

	"github.com/catga/catga-go/internal/inspect/overview"
)

// Retries returns the failed messages of the partitions and lanes that this node dispatches, by kind.
func (k *Keys) Retries(ctx context.Context) map[string]overview.Retries {
	all := map[string]overview.Retries{}
	count := func(d *dispatcher) {
		for _, m := range d.queues.keys {
			if m.failures > 0 {
				all[m.kind] = all[m.kind].Plus(overview.RetriesOf(d.describeFailure(m), !m.retryAt.IsZero()))
			}
		}
	}
	k.visitDispatchers(ctx, count)
	for _, lanes := range k.laneSets {
		lanes.visitDispatchers(ctx, count)
	}
	return all
}

func (d *dispatcher) describeFailure(m *message) overview.FailingMessage {
	f := cmp.Or(m.failure, &failure{since: d.loadedAt}) // A checkpoint has only the number of failures.
	return overview.FailingMessage{ID: f.id, Attempts: m.failures, Since: f.since.UTC(), LastError: f.err}
}
