package dashboard

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/capacity"
	"github.com/catga/catga-go/internal/natsio/replicas"
)

func TestEachCodeIsDeclaredOnceAndDocumented(t *testing.T) {
	manual, err := os.ReadFile("../docs/reference/findings.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(manual), "\n## Codes\n")
	section, _, _ = strings.Cut(section, "\n## Why a backlog waits")
	documented := map[string]bool{}
	for _, cell := range regexp.MustCompile("(?m)^\\| `[^|]*").FindAllString(section, -1) {
		for _, code := range regexp.MustCompile(`[a-z_]+`).FindAllString(cell, -1) {
			documented[code] = true
		}
	}
	var declared []string
	for _, one := range listFindingTypes() {
		declared = append(declared, one.code)
	}
	slices.Sort(declared)
	if want := slices.Sorted(maps.Keys(documented)); !slices.Equal(declared, want) {
		t.Errorf("the table has %q, but the manual %q", declared, want)
	}
}

func TestNoFindingCausesItself(t *testing.T) {
	var visit func(path []string)
	visit = func(path []string) {
		for _, e := range lookUpType(path[len(path)-1]).causes {
			for _, code := range e.codes {
				if slices.Contains(path, code) || lookUpType(code).code == "" {
					t.Fatalf("%q is caused by %s", path, code)
				}
				visit(append(slices.Clone(path), code))
			}
		}
	}
	for _, one := range listFindingTypes() {
		visit([]string{one.code})
	}
}

// listEntries returns the code of each finding, followed by that of its cause if it has one.
func listEntries(s *State) string {
	var all []string
	for _, f := range s.Findings {
		entry := f.Code
		if at := slices.IndexFunc(s.Findings, func(cause Finding) bool { return cause.Title == f.EffectOf }); at >= 0 {
			entry += "<" + s.Findings[at].Code
		}
		all = append(all, entry)
	}
	return strings.Join(all, " ")
}

func TestDeadMachineIsOneEntry(t *testing.T) {
	now := time.Date(2026, 12, 17, 7, 36, 30, 0, time.UTC)
	for age, want := range map[time.Duration]string{
		time.Minute:     "server_down node_lost<server_down kind_stuck<server_down stream_degraded<server_down",
		5 * time.Minute: "server_down node_lost kind_stuck<node_lost stream_degraded<server_down",
	} {
		e := &evidence{conditions: map[string]time.Time{"server m3": now.Add(-55 * time.Second)}}
		e.members = []cluster.Member{{ID: "web-3", State: cluster.Offline, Kinds: []string{"report"}}}
		e.outlook.replication = capacity.Replication{
			Servers: []capacity.Server{{Name: "m3", State: replicas.Down}},
			Streams: []capacity.ReplicaSet{{NATSName: "work", Wanted: 3, Current: 2}},
		}
		s := &State{Time: now, evidence: e, Kinds: map[string]Kind{"report": {Waiting: 1}}, Nodes: map[string]Node{
			"web-1": {State: "online"}, "web-3": {State: "offline", Reason: "crashed", Ended: now.Add(-age)},
		}}
		s.Complete(0)
		if got := listEntries(s); got != want {
			t.Errorf("the node crashed %v ago: got %q, want %q", age, got, want)
		}
	}
}
