package dashboard

import (
	"context"
	"slices"

	"github.com/catga/catga-go/internal/capacity"
	"github.com/catga/catga-go/internal/link/registrylink"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/nodelocal"
	"github.com/catga/catga-go/internal/wire"
)

// ignoredTTLs names the members whose release ignores TTLs, and the state stores that use them.
type ignoredTTLs struct{ members, stores []string }

// readIgnoredTTLs sends no request unless such a member is running. A store that does not answer keeps its last result.
func (i *Inspector) readIgnoredTTLs(ctx context.Context, r capacity.Report) (found ignoredTTLs) {
	found.members = i.listMembersBelow(wire.LevelExpiryAndPauses)
	if len(found.members) == 0 {
		return found
	}

	ctx, cancel := context.WithTimeout(ctx, declarationsTimeout)
	defer cancel()

	names := wire.Cluster(i.node.Cluster())
	for _, s := range slices.Concat(r.Streams, r.Unanswered) {
		named, _ := names.LookupStream(s.NATSName)
		if named.Store == "" {
			continue
		}

		marker := read.Query{LastBySubj: names.StateBucket(named.Store).KeySubject(wire.UsesTTLKey)}
		_, usesTTL, err := read.Get(ctx, i.node.Conn(), s.NATSName, marker)
		if err != nil {
			usesTTL = slices.Contains(i.outlook.ignoredTTLs.stores, named.Store)
		}
		if usesTTL {
			found.stores = append(found.stores, named.Store)
		}
	}
	return found
}

func (i *Inspector) listMembersBelow(level wire.Level) []string {
	return nodelocal.Internals(i.node).(registrylink.LevelReader).MembersBelow(level)
}
