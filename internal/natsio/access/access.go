package access

import (
	"context"
	"errors"
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
)

// Access remembers to which subjects the user of one connection may publish. Permissions can predate a feature, and a
// denied request would time out and be logged as a violation. The zero value is ready to use.
type Access struct{ known sync.Map }

// Allows reports whether a request to subject is worth making. It asks the server once for each subject.
func (a *Access) Allows(ctx context.Context, nc *nats.Conn, subject string) bool {
	if allowed, known := a.known.Load(subject); known {
		return allowed == true
	}
	allowed := CheckPermissions(ctx, nc, []string{subject}, nil) == nil
	if ctx.Err() == nil {
		a.known.LoadOrStore(subject, allowed)
	}
	return allowed
}

// NoteDenial reports whether a request to subject has failed for lack of a permission, and remembers that. Not every
// server reveals the permissions in advance.
func (a *Access) NoteDenial(subject string, err error) bool {
	denied := errors.Is(err, natsio.ErrDenied)
	if denied {
		a.known.Store(subject, false)
	}
	return denied
}
