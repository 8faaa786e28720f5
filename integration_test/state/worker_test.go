package state_test

import (
	"context"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

type workerSpec struct{ URL string }

// journal is a value that tells everything that has changed it.
type journal []string

// entry is a message that adds a line to the journal of its key.
type entry struct{ Line string }

func (entry) Kind() string { return "journal.entry" }

// work handles entries until its input ends.
func work(spec workerSpec) error {
	ctx := context.Background()
	nc, err := cluster.Dial(ctx, spec.URL)
	if err != nil {
		return err
	}
	n, err := cluster.New(nc, cluster.Config{Cluster: "test"})
	if err != nil {
		return err
	}
	journals, err := state.Open[journal](ctx, n, "journals")
	if err != nil {
		return err
	}
	cluster.Handle(n, func(ctx context.Context, m *cluster.Msg[entry]) error {
		_, err := journals.Update(ctx, m.Key, add(m.Body.Line), state.By(m))
		return err
	}, cluster.Retry(cluster.RetryPolicy{Retries: cluster.Forever}))
	if err := n.Join(ctx); err != nil {
		return err
	}
	natstest.AwaitEndOfInput()
	return nil
}

func add(line string) func(*journal) error {
	return func(j *journal) error { *j = append(*j, line); return nil }
}

func startWorker(t *testing.T, url string) *natstest.Child {
	return natstest.Spawn(t, natstest.Role(workerSpec{url}))
}
