//go:build long

package loss_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/catga/catga-go/cluster"
)

// of returns the target that the verb takes.
func (t target) of() cluster.Target {
	switch t.Kind {
	case toNode:
		return cluster.To(t.IDs[0])
	case toAny:
		return cluster.Any()
	case anyWhere:
		return cluster.Any(cluster.Where("zone=" + t.Zone))
	case toOthers:
		return cluster.Others()
	case toNodes:
		return cluster.Nodes(t.IDs...)
	case allWhere:
		return cluster.All(cluster.Where("zone=" + t.Zone))
	case toKey:
		return cluster.Key(t.Key)
	default:
		return cluster.All()
	}
}

// keys is how many there are.
const keys = 100

// someTarget returns a target among the nodes, every kind as often as another, or always a key.
func someTarget(random *rand.Rand, zones map[string]string, keyed bool) target {
	ids := slices.Sorted(maps.Keys(zones))
	random.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	kinds := []aim{toNode, toAny, anyWhere, toAll, toOthers, allWhere, toNodes, toKey}
	t := target{Kind: kinds[random.IntN(len(kinds))]}
	if keyed {
		t.Kind = toKey
	}
	switch t.Kind {
	case toNode:
		t.IDs = ids[:1]
	case toNodes:
		t.IDs = ids[:1+random.IntN(len(ids))]
	case anyWhere, allWhere:
		t.Zone = zones[ids[0]]
	case toKey:
		t.Key = fmt.Sprint("key-", random.IntN(keys))
	}
	return t
}

// someDeed is success in 9 of 10 cases.
func someDeed(random *rand.Rand) deed {
	switch random.IntN(20) {
	case 0:
		return fail
	case 1:
		return failOnce
	default:
		return succeed
	}
}
