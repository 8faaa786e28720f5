package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/wire"
)

// maxSurveys bounds the surveys of one plan, because the free storage of a busy account may never stop falling.
const maxSurveys = 5

// plan holds the sizes and the storage type of the missing streams.
type plan struct {
	quota
	sizes  map[string]int64 // by name
	budget int64            // The value of wire.MetadataBudget, or 0 if the servers have ample storage.
}

// survey describes the streams that compete for the storage.
type survey struct {
	claims       []claim
	reserved     int64 // The sum of the sizes of the cluster's existing streams.
	recorded     int64 // The lowest budget in their metadata, or 0.
	hasNeighbors bool  // Another cluster uses the account.
}

// planStreams reads the limits of the account and of the servers, and plans the missing streams.
func (a *provisioner) planStreams(ctx context.Context, missing []jetstream.StreamConfig) (plan, error) {
	q, err := a.readQuota(ctx)
	if err != nil {
		return plan{}, err
	}

	claims := a.listClaims(missing, a.listExpectedStores(), q)
	measured, err := a.measureServers(ctx, missing, q, sumClaims(claims))
	if err != nil {
		return plan{}, err
	}

	isScarce := q.isLimited || measured.isScarce
	if !isScarce && !measured.isAmple {
		if isScarce, err = a.wasScarce(ctx, claims); err != nil {
			return plan{}, err
		}
	}
	if !isScarce {
		return plan{quota: q, sizes: planSizes(claims)}, nil
	}
	return a.planScarceStorage(ctx, missing, q, measured)
}

// planScarceStorage surveys the streams, and repeats that while the free storage falls. Otherwise a stream that somebody
// else has created meanwhile would count twice, as missing and as taken, or not at all. The storage is always read after
// the streams, so that a plan can only be too cautious.
func (a *provisioner) planScarceStorage(
	ctx context.Context, missing []jetstream.StreamConfig, q quota, measured measurement,
) (plan, error) {
	for round := 1; ; round++ {
		found, err := a.surveyStreams(ctx, missing, q)
		if err != nil {
			return plan{}, err
		}

		freeInAccount, freeOnServers := q.free, measured.free
		if q, measured, err = a.readStorageAgain(ctx, missing, q, measured); err != nil {
			return plan{}, err
		}

		hasFallen := q.free < freeInAccount || measured.free < freeOnServers
		if !hasFallen || round == maxSurveys {
			return makePlan(found, q, measured), nil
		}
	}
}

// readStorageAgain brings the limits that are scarce up to date.
func (a *provisioner) readStorageAgain(
	ctx context.Context, missing []jetstream.StreamConfig, q quota, measured measurement,
) (_ quota, _ measurement, err error) {
	if q.isLimited {
		if q, err = a.readQuota(ctx); err != nil {
			return q, measured, err
		}
	}
	if !measured.isScarce {
		return q, measured, nil
	}

	again, err := a.measureServers(ctx, missing, q, measured.free)
	if !again.isScarce {
		return q, measured, err
	}
	return q, again, nil
}

// makePlan plans the streams under the limits of both the account and the servers.
func makePlan(found survey, q quota, measured measurement) plan {
	var supplies []supply
	if q.isLimited {
		supplies = append(supplies, newSupply(q.free, found.reserved, 0, found.hasNeighbors))
	}

	p := plan{quota: q}
	if servers, isScarce := measured.supply(found); isScarce {
		supplies = append(supplies, servers)
		p.budget = servers.budget
	}
	p.sizes = planSizes(found.claims, supplies...)
	return p
}

// wasScarce reports whether one of the streams that every cluster has records a budget.
func (a *provisioner) wasScarce(ctx context.Context, claims []claim) (bool, error) {
	var unknown []string
	for _, c := range claims {
		if c.rank == rankRequired && c.stage == stageLater {
			unknown = append(unknown, c.name)
		}
	}

	err := a.readConfigs(ctx, readableStreams(ctx, a.nc, unknown))
	return slices.ContainsFunc(claims, func(c claim) bool { return budgetOf(a.existing[c.name]) > 0 }), err
}

// budgetOf returns the budget that a stream records, or 0.
func budgetOf(c jetstream.StreamConfig) int64 {
	budget, _ := strconv.ParseInt(c.Metadata[wire.MetadataBudget], 10, 64)
	return max(budget, 0)
}

// readQuota returns what the account allows. It knows no limit if the user may not read them.
func (a *provisioner) readQuota(ctx context.Context) (quota, error) {
	var account *jetstream.AccountInfo
	err := a.sendRequest(ctx, "$JS.API.INFO", func(ctx context.Context) (err error) {
		account, err = a.js.AccountInfo(ctx)
		return err
	})
	switch {
	case err == nil:
		countReplicas(&account.Tier, a.existing)
	case !errors.Is(err, natsio.ErrDenied):
		return quota{}, err
	}
	return quotaOf(account, a.Replicas), nil
}

// surveyStreams looks up the cluster's other streams. The streams in now count as missing even if they exist.
func (a *provisioner) surveyStreams(ctx context.Context, now []jetstream.StreamConfig, q quota) (found survey, err error) {
	expected := a.listExpectedStores()
	stores := slices.Clone(expected)
	hasNeighbors := false
	listed, _ := listNames(ctx, a.nc, "$JS.API.STREAM.NAMES") // A store that is missed only makes the plan more cautious.
	if len(listed) == 0 {
		listed = listPermittedStores(ctx, a.nc, a.Cluster)
	}
	for _, name := range listed {
		owner, _, isInLayout := wire.ParseStream(name)
		hasNeighbors = hasNeighbors || (isInLayout && owner != a.Cluster)
		if s, _ := a.Cluster.LookupStream(name); s.Store != "" && s.Name == name && !slices.Contains(stores, name) {
			stores = append(stores, name)
		}
	}

	var others []string
	for _, c := range a.listClaims(now, stores, q) {
		if c.stage == stageLater && c.name != "" {
			others = append(others, c.name)
		}
	}
	if err := a.readConfigs(ctx, readableStreams(ctx, a.nc, others)); err != nil {
		return found, err
	}

	stores = slices.DeleteFunc(stores, func(name string) bool {
		config, exists := a.existing[name]
		if exists {
			return !BelongsTo(a.Cluster, config)
		}
		return !slices.Contains(expected, name)
	})
	found = a.summarizeStreams(now, stores, q)
	found.hasNeighbors = hasNeighbors
	return found, nil
}

// summarizeStreams returns the survey of the streams that have been looked up.
func (a *provisioner) summarizeStreams(now []jetstream.StreamConfig, stores []string, q quota) survey {
	found := survey{claims: a.listClaims(now, stores, q)}
	for _, c := range found.claims {
		config := a.existing[c.name]
		if c.stage != stageExists || config.Storage != q.storage {
			continue
		}

		found.reserved += max(config.MaxBytes, 0)
		if budget := budgetOf(config); budget > 0 {
			found.recorded = min(cmp.Or(found.recorded, budget), budget)
		}
	}
	return found
}

// readConfigs looks up streams, and remembers those that exist.
func (a *provisioner) readConfigs(ctx context.Context, names []string) error {
	configs := make([]jetstream.StreamConfig, len(names))
	err := flight.ForEach(a.concurrentLookups(), len(names), func(i int) (err error) {
		configs[i], err = a.lookUp(ctx, names[i])
		if err == nil || errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, natsio.ErrDenied) {
			return nil
		}
		if s, _ := a.Cluster.LookupStream(names[i]); s.Store != "" { // One store must not keep another from opening.
			return nil
		}
		return fmt.Errorf("read the size of %s: %w", names[i], err)
	})

	for _, c := range configs {
		if c.Name != "" {
			a.existing[c.Name] = c
		}
	}
	return err
}
