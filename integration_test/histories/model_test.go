package histories

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// keyCount is small, so that most operations conflict.
const keyCount = 4

// values is the state of the keys of one round. Zero means that a key is absent.
type values [keyCount]int

// request is a call of a method. Whatever the method, it reads some keys and then writes some, atomically.
type request struct {
	ID     int
	Round  int
	Verb   string
	Reads  []int
	Writes map[int]int // Each value is the ID, or zero for a deletion.
}

type outcome string

const (
	succeeded outcome = "succeeded"
	failed    outcome = "failed"  // Nothing may be stored.
	unknown   outcome = "unknown" // The writes may take effect at any later time, or never.
)

type response struct {
	ID      int
	Outcome outcome
	Seen    values
}

func chooseRequest(random *rand.Rand, id int) request {
	keys := random.Perm(keyCount)
	a, b := keys[0], keys[1]
	choices := []request{
		{Verb: "Get", Reads: keys[:1]},
		{Verb: "WithPrefix", Reads: keys},
		{Verb: "Update", Reads: keys[:1], Writes: map[int]int{a: id}},
		{Verb: "Delete", Writes: map[int]int{a: 0}},
		{Verb: "Range", Reads: keys},
		{Verb: "Transact", Reads: keys[:3]},
		{Verb: "Transact", Reads: keys[:1], Writes: map[int]int{b: id}},
		{Verb: "Transact", Reads: keys[:3], Writes: map[int]int{a: id, b: 0}},
		{Verb: "Transact", Reads: keys[2:], Writes: map[int]int{a: 0, b: 0}},
		{Verb: "UpdateMany", Reads: keys[:3]},
		{Verb: "UpdateMany", Reads: keys[:2], Writes: map[int]int{a: id}},
		{Verb: "UpdateMany", Reads: keys[:2], Writes: map[int]int{a: id, b: id}},
		{Verb: "UpdateMany", Reads: keys, Writes: map[int]int{a: id, b: id}},
		{Verb: "UpdateMany", Reads: keys[:3], Writes: map[int]int{a: id, b: 0}},
	}

	r := choices[random.IntN(len(choices))]
	r.ID = id
	return r
}

// model treats all keys as one object, whose linearizability is the strict serializability of the store.
var model = porcupine.Model{
	Init: func() any { return values{} },
	Step: func(before, input, output any) (bool, any) {
		current, r, result := before.(values), input.(request), output.(response)
		differs := func(key int) bool { return result.Seen[key] != current[key] }
		if result.Outcome == succeeded && slices.ContainsFunc(r.Reads, differs) {
			return false, before
		}

		for key, value := range r.Writes {
			current[key] = value
		}
		return true, current
	},
}

// call is a request with its response. Its times are nanoseconds on the clock of the test, and enclose the real ones.
type call struct {
	request    request
	response   response
	caller     int
	begin, end int64
}

// judge leaves out the unknown calls that nobody can have noticed, because each would double the search.
func judge(history []call) (porcupine.CheckResult, porcupine.LinearizationInfo) {
	isSeen := map[int]bool{0: true}
	for _, c := range history {
		for _, value := range c.response.Seen {
			isSeen[value] = true
		}
	}

	var operations []porcupine.Operation
	for _, c := range history {
		matters := c.response.Outcome == succeeded
		if c.response.Outcome == unknown {
			c.end = math.MaxInt64 / 2
			for _, value := range c.request.Writes {
				matters = matters || isSeen[value]
			}
		}
		if matters {
			operations = append(operations, porcupine.Operation{
				ClientId: c.caller, Input: c.request, Output: c.response, Call: c.begin, Return: c.end,
			})
		}
	}
	return porcupine.CheckOperationsVerbose(model, operations, 2*time.Minute)
}

func TestJudgeTellsOutcomesApart(t *testing.T) {
	for written, legal := range map[outcome][]values{succeeded: {{1, 1}}, failed: {{}}, unknown: {{1, 1}, {}}} {
		for _, seen := range []values{{}, {1, 0}, {1, 1}} {
			got, _ := judge([]call{
				{request: request{Writes: map[int]int{0: 1, 1: 1}}, response: response{Outcome: written}, begin: 1, end: 2},
				{request: request{Reads: []int{0, 1}}, response: response{Outcome: succeeded, Seen: seen}, begin: 3, end: 4},
			})
			if want := slices.Contains(legal, seen); (got == porcupine.Ok) != want {
				t.Errorf("reading %v after the outcome %q: got %s, want legal=%t", seen, written, got, want)
			}
		}
	}
}
