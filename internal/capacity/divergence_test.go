package capacity

import (
	"slices"
	"testing"
)

func TestListDivergent(t *testing.T) {
	for name, c := range map[string]struct {
		a, b, c replicaState
		want    []Divergence
	}{
		"equal":                {replicaState{5, 9}, replicaState{5, 9}, replicaState{5, 9}, nil},
		"one is behind":        {replicaState{4, 8}, replicaState{5, 9}, replicaState{5, 9}, nil},
		"one lacks messages":   {replicaState{0, 9}, replicaState{5, 9}, replicaState{5, 9}, []Divergence{{"a", "S", -5}}},
		"one has more":         {replicaState{2, 9}, replicaState{0, 9}, replicaState{0, 9}, []Divergence{{"a", "S", 2}}},
		"two can be compared":  {replicaState{5, 9}, replicaState{3, 9}, replicaState{3, 8}, []Divergence{{"b", "S", -2}}},
		"none can be compared": {replicaState{1, 7}, replicaState{5, 8}, replicaState{3, 9}, nil},
	} {
		if got := (replicaStates{"S": {"a": c.a, "b": c.b, "c": c.c}}).listDivergent(); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestDivergenceStaysUntilItIsRefuted(t *testing.T) {
	for own, want := range map[replicaState]bool{{3, 9}: false, {4, 9}: false, {5, 8}: false, {5, 9}: true} {
		if got := (replicaStates{"S": {"a": own, "b": {5, 9}}}).refutes(Divergence{"a", "S", -2}); got != want {
			t.Errorf("%v: %v", own, got)
		}
	}
}
