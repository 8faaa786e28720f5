package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/state"
)

func TestCommandGrowsStreamsThatHaveStartedSmall(t *testing.T) {
	t.Parallel()
	s := &shop{url: natstest.Start(t, natstest.ConfigText("jetstream { max_file_store: 400MB }")).URL()}
	n, err := cluster.New(natstest.Dial(t, s.url), cluster.Config{Cluster: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()

	cluster.Handle(n, func(context.Context, *cluster.Msg[job]) error { return nil })
	_, err = state.Open[string](t.Context(), n, "documents")
	if err := errors.Join(err, n.Join(t.Context()), n.PauseKind(t.Context(), job{}.Kind())); err != nil {
		t.Fatal(err)
	}

	const count = 20 // They need more than the first size of 8 MiB.
	text := strings.Repeat("x", 500_000)
	var export strings.Builder
	for i := range count {
		fmt.Fprintf(&export, "{\"key\":\"%d\",\"value\":%q}\n", i, text)
		s.want(t, 0, "", "send", job{}.Kind(), fmt.Sprintf(`{"Padding":%q}`, text))
	}
	s.importText(t, export.String(), importCounts{Imported: count}, "documents", "-")
}
