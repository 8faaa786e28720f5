package access

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
)

// memoryPeriod is how long permissions and denials are remembered, and so how late a new permission can take effect.
const memoryPeriod = 10 * time.Minute

// memory holds what is known about the permissions of one connection. Permissions can predate a feature, and a denied
// request times out and is logged as a violation, so optional requests consult it first.
type memory struct {
	mu      sync.Mutex
	granted UserPermissions // the server's latest answer
	askedAt time.Time
	denied  map[string]time.Time // when a request was denied, by subject; not every server reveals permissions
}

// Allows reports whether requests to all the subjects are worth making, because none is known to be denied.
func Allows(ctx context.Context, nc *nats.Conn, subjects ...string) bool {
	granted := recallPermissions(ctx, nc, false)
	return len(granted.Publish.missingSubjects(subjects)) == 0 && !WasDenied(nc, subjects...)
}

// AllowsSubscription is like Allows for a subscription.
func AllowsSubscription(ctx context.Context, nc *nats.Conn, subject string) bool {
	return len(recallPermissions(ctx, nc, false).Subscribe.missingSubjects([]string{subject})) == 0
}

// MayPublish is like Allows, but returns false unless the server has revealed the permissions.
func MayPublish(ctx context.Context, nc *nats.Conn, subject string) bool {
	return recallPermissions(ctx, nc, true).told && Allows(ctx, nc, subject)
}

// DescribeUser returns what the server has revealed about the NATS user, or false if it has revealed nothing.
func DescribeUser(ctx context.Context, nc *nats.Conn) (UserPermissions, bool) {
	user := recallPermissions(ctx, nc, true)
	return user, user.told
}

// DescribeServer returns the metadata of the server that nc is connected to now, or nil if that is unknown. Unlike
// [DescribeUser], it does not accept the answer of another server, or one from before a restart.
func DescribeServer(ctx context.Context, nc *nats.Conn) map[string]string {
	user := recallPermissions(ctx, nc, false)
	if !user.told || user.serverID == nc.ConnectedServerId() {
		return user.ServerMetadata
	}
	if WasDenied(nc, userInfoSubject) {
		return nil
	}

	user, err := ReadPermissions(ctx, nc)
	if err != nil {
		return nil
	}
	natsio.StateOf[memory](nc).rememberGranted(user)
	return user.ServerMetadata
}

// WasDenied reports whether a recent request that matches one of the subjects was denied. It makes no request.
func WasDenied(nc *nats.Conn, subjects ...string) bool {
	m := natsio.StateOf[memory](nc)
	m.mu.Lock()
	defer m.mu.Unlock()
	for denied, at := range m.denied {
		matches := func(subject string) bool { return patternCovers(subject, denied) }
		if time.Since(at) < memoryPeriod && slices.ContainsFunc(subjects, matches) {
			return true
		}
	}
	return false
}

// RememberDenial records that a request to subject was denied. [ExplainTimeout] and [Denied] call it.
func RememberDenial(nc *nats.Conn, subject string) {
	m := natsio.StateOf[memory](nc)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.denied == nil {
		m.denied = map[string]time.Time{}
	}
	maps.DeleteFunc(m.denied, func(_ string, at time.Time) bool { return time.Since(at) >= memoryPeriod })
	m.denied[subject] = time.Now()
}

func (m *memory) rememberGranted(granted UserPermissions) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.granted = granted
	m.askedAt = time.Now()
}

// recallPermissions asks the server unless it has been asked recently. With needsAnswer, only an answer counts.
func recallPermissions(ctx context.Context, nc *nats.Conn, needsAnswer bool) UserPermissions {
	m := natsio.StateOf[memory](nc)
	m.mu.Lock()
	granted := m.granted
	isCurrent := time.Since(m.askedAt) < memoryPeriod && (granted.told || !needsAnswer)
	m.mu.Unlock()
	if isCurrent || WasDenied(nc, userInfoSubject) {
		return granted
	}
	granted, err := ReadPermissions(ctx, nc)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil {
		m.granted = granted
	}
	if ctx.Err() == nil {
		m.askedAt = time.Now()
	}
	return m.granted
}
