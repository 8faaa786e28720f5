// Package program describes what the simulator runs. [Generate] turns a seed into a program, and [Shrink] reduces a
// failing one to a few operations. The package has no clock and does no I/O.
package program

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Program is everything that decides a run. Any subset of its operations is a valid program too.
type Program struct {
	// Breaks names the rule that a saved program has violated, and Cause explains why in a regression case.
	Breaks string `json:",omitempty"`
	Cause  string `json:",omitempty"`

	Seed         uint64
	Interleaving uint64   // It seeds the latencies and, with the runtime overlay, the Go scheduler.
	Disk         bool     `json:",omitempty"` // The server stores its streams in files, so it can restart.
	Latency      Duration `json:",omitempty"` // the maximum of any link, in each direction
	World

	// Nodes is the number of members, which are numbered from 1. Process 0 is an observer.
	Nodes int
	// Omitted lists the kinds and subscriptions for which a member has no handler.
	Omitted map[int][]string `json:",omitempty"`

	Slots     int      `json:",omitempty"` // cluster.Concurrency
	Retries   int      // RetryPolicy.Retries
	Backoff   Duration // RetryPolicy.Min and Max
	TimeLimit Duration `json:",omitempty"` // cluster.TimeLimit; no script may take that long by itself
	Retention Duration `json:",omitempty"` // jobs.Retention
	Limit     int      // cluster.ClusterLimit, and the Concurrency of a lane
	Rate      int      `json:",omitempty"` // cluster.RateLimit, per second

	Pool int `json:",omitempty"` // the cluster.SharedLimit of all handlers
	Lax  int `json:",omitempty"` // a member whose ClusterLimit is higher by [Laxity]
	// Late is how long the observer is alone, and sends the kinds that it has declared.
	Late Duration `json:",omitempty"`
	// Advances runs the program in package clustertest, one operation at a time, and skips each Op.Wait with [Advance].
	Advances bool `json:",omitempty"`

	BatchChildren bool `json:",omitempty"` // Handlers start their children with jobs.StartBatch.

	Ops []Op `json:",omitempty"`
}

// Laxity is by how much the ClusterLimit of Program.Lax exceeds that of the other members.
const Laxity = 2

// Op is an operation of a user or an operator, or a fault. Operations run concurrently.
type Op struct {
	Wait     Duration `json:",omitempty"` // since the previous operation began
	Do       Verb
	Node     int      `json:",omitempty"` // who performs the operation, or suffers the fault
	Server   int      `json:",omitempty"` // which server suffers the fault
	Deadline Duration `json:",omitempty"` // of the operation's context
	Batch    int      `json:",omitempty"` // The starts with the same number are one call of jobs.StartBatch.
	Spec
	Name   string   `json:",omitempty"` // of a signal, a queue, a consumer group or a stream
	Value  int      `json:",omitempty"` // of a push, or the MiB of a stream
	Unique bool     `json:",omitempty"` // A push has its value as its ID.
	For    Duration `json:",omitempty"` // how long a pause or a fault lasts, or how far back a group moves
	Effect Effect   `json:",omitempty"` // of a trap
	On     Subjects `json:",omitempty"` // what a trap watches
	Skip   int      `json:",omitempty"` // how many of those publishes pass before it strikes

	Idempotent bool `json:",omitempty"` // the option of a call
	Fails      bool `json:",omitempty"` // The handler of a call returns an error.
}

// Spec describes a job, a message, an event or a schedule, or selects some.
type Spec struct {
	ID         string   `json:",omitempty"`
	Kind       string   `json:",omitempty"`
	Key        string   `json:",omitempty"`
	Lane       string   `json:",omitempty"`
	To         string   `json:",omitempty"`
	Zone       string   `json:",omitempty"` // It selects members: see [ZoneOf].
	Mode       Mode     `json:",omitempty"`
	After      Duration `json:",omitempty"`
	Every      Duration `json:",omitempty"` // the interval of a schedule; it divides a minute
	SkipIfBusy bool     `json:",omitempty"`
	Redone     int      `json:",omitempty"` // It changes the body when a deleted ID is started again.
	Script     []Act    `json:",omitempty"` // what the handler does
}

// Act is one thing that a handler does.
type Act struct {
	Do       Action
	Name     string   `json:",omitempty"` // of a signal
	Times    int      `json:",omitempty"` // in how many runs the act fails, or how many steps it has
	For      Duration `json:",omitempty"`
	Children []Spec   `json:",omitempty"`
}

// Selects reports whether s, used as a filter, matches a message.
func (s Spec) Selects(message Spec) bool {
	matches := func(want, got string) bool { return want == "" || want == got }
	return matches(s.ID, message.ID) &&
		matches(s.Kind, message.Kind) &&
		matches(s.Key, message.Key) &&
		matches(s.Lane, message.Lane)
}

// Performs reports whether the script has an act of a type.
func (s Spec) Performs(action Action) bool {
	return slices.ContainsFunc(s.Script, func(a Act) bool { return a.Do == action })
}

// Uses reports whether a program mentions a kind. Handlers for the other kinds would only cost time.
func (p Program) Uses(kind string) bool {
	return slices.ContainsFunc(p.Ops, func(op Op) bool { return op.uses(kind) })
}

func (s Spec) uses(kind string) bool {
	for _, act := range s.Script {
		if slices.ContainsFunc(act.Children, func(child Spec) bool { return child.uses(kind) }) {
			return true
		}
	}
	return s.Kind == kind
}

// Handles reports whether a member has a handler for a kind or a subscription.
func (p Program) Handles(node int, kind string) bool { return !slices.Contains(p.Omitted[node], kind) }

// String returns the program as JSON, with one operation per line.
func (p Program) String() string {
	var lines []string
	for _, op := range p.Ops {
		line, _ := json.Marshal(op) // These types cannot fail to encode.
		lines = append(lines, "  "+string(line))
	}
	p.Ops = nil
	settings, _ := json.Marshal(p)
	return fmt.Sprintf("%s,\"Ops\":[\n%s\n]}\n", bytes.TrimSuffix(settings, []byte("}")), strings.Join(lines, ",\n"))
}

// Parse is the inverse of [Program.String].
func Parse(data []byte) (Program, error) {
	var p Program
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&p); err != nil {
		return p, fmt.Errorf("invalid program: %w", err)
	}
	if p.Nodes < 1 || p.Limit < 1 {
		return p, errors.New("invalid program: Nodes and Limit must be at least 1")
	}
	return p, nil
}

func (p Program) clone() Program {
	var c Program
	_ = json.Unmarshal([]byte(p.String()), &c)
	return c
}
