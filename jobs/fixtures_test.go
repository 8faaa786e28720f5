package jobs_test

import (
	"context"
	"errors"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/jobs"
)

// These types are the messages and results of the tests.
type (
	encode  struct{ URL string }
	video   struct{ Seconds int }
	pay     struct{ Order, Cents int }
	receipt struct{ Number int }
)

func (encode) Kind() string { return "encode" }
func (pay) Kind() string    { return "pay" }

type reindex struct{ Version int }

func (reindex) Kind() string { return "reindex" }

// handleEncoding registers a handler that fails for a missing URL.
func handleEncoding(n *cluster.Node) {
	jobs.Handle(n, func(_ context.Context, m *cluster.Msg[encode]) (video, error) {
		if m.Body.URL == "" {
			return video{}, cluster.Permanent(errors.New("no URL"))
		}
		return video{Seconds: len(m.Body.URL)}, nil
	})
}

type newsletter struct{ Text string }

func (newsletter) Kind() string { return "newsletter" }
func (newsletter) KeepInput()   {}
