// Package cases_test has fixed end-to-end cases, most of them in fake time. They share a package because linking
// nats-server takes longer than running them. The prefix of a file names its topic:
//
//   - crowds: many concurrent callers, many dead letters and oversized input stay cheap, counted in requests and bytes.
//   - events: Publish and Subscribe.
//   - growth: streams that start small grow as they fill.
//   - lanes: flow control.
//   - roundtrips: the sequential round trips of common operations. Computing and storing take no fake time, so the
//     duration of an operation is a count that does not depend on the machine.
//   - schedules: names, pauses, warnings, and the cost of many schedules.
//   - sharing: the slots of a SharedLimit, and a kind that is sent before its first worker has joined.
//   - subscriber: nodes beside a client that subscribes to a wildcard and never replies, as `nats sub '>'` does. NATS then
//     reports "no responders" to nobody. -v logs the recovery times.
//   - wirenames: the names that running nodes use on the wire.
package cases_test

import (
	"errors"
	"testing"

	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

type note struct{ Text string }

func (note) Kind() string { return "note" }

func check(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func errorOf[T any](_ T, err error) error { return err }
