package provision

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

// spareStreams is how many shares of scarce storage stay free for state stores and for the user's own streams.
const spareStreams = 4

// planStream returns the size limit and the storage type of the first of the missing streams.
func (a *provisioner) planStream(
	ctx context.Context, wanted int64, missing []jetstream.StreamConfig,
) (int64, jetstream.StorageType, error) {
	account, err := a.readAccount(ctx)
	if err != nil {
		return 0, 0, err
	}
	shares := len(missing) + 1
	if hasStorageLimit(account, a.Replicas) {
		if shares, err = a.countShares(ctx, missing); err != nil {
			return 0, 0, err
		}
		// A stream that another node has created meanwhile has no share, so its storage must not count as free.
		if account, err = a.readAccount(ctx); err != nil {
			return 0, 0, err
		}
	}
	wanted = min(wanted, a.maxBytes)
	planned, storage := planStorage(wanted, account, a.Replicas, shares)
	if !a.hasRequestedSize(missing[0]) || a.isShort {
		return planned, storage, nil
	}
	// A size that the user has asked for takes precedence over streams that the cluster may never need.
	if affordable, _ := planStorage(wanted, account, a.Replicas, len(missing)+1); affordable == wanted {
		return wanted, storage, nil
	}
	a.isShort = true
	return planned, storage, nil
}

// readAccount returns the limits and the usage of the account, or nil if the user may not read them.
func (a *provisioner) readAccount(ctx context.Context) (account *jetstream.AccountInfo, err error) {
	err = a.sendRequest(ctx, "$JS.API.INFO", func(ctx context.Context) error {
		account, err = a.js.AccountInfo(ctx)
		return err
	})
	switch {
	case err == nil:
		countReplicas(&account.Tier, a.existing)
	case errors.Is(err, natsio.ErrDenied):
		err = nil
	}
	return account, err
}

// hasRequestedSize reports whether the wanted size of a stream comes from the user, and is not a default.
func (a *provisioner) hasRequestedSize(c jetstream.StreamConfig) bool {
	if a.MaxBytes > 0 {
		return true
	}
	_, isOurs := a.Cluster.LookupStream(c.Name)
	return c.MaxBytes > 0 && !isOurs
}

// countShares returns among how many streams the free storage must be divided: the missing ones of this call, those of
// the layout that the cluster will create on first use, and a few spare ones.
func (a *provisioner) countShares(ctx context.Context, missing []jetstream.StreamConfig) (int, error) {
	if a.Cluster == "" {
		return len(missing) + 1, nil
	}
	var others []string
	for l := range wire.Layout() {
		name := a.Cluster.Stream(l.Stream)
		_, exists := a.existing[name]
		if !exists && !slices.ContainsFunc(missing, func(c jetstream.StreamConfig) bool { return c.Name == name }) {
			others = append(others, name)
		}
	}
	stores, _ := StateStreams(ctx, a.nc, a.Cluster) // They only make countReplicas more exact.
	for _, name := range readableStreams(ctx, a.nc, stores) {
		if _, isKnown := a.existing[name]; !isKnown {
			_, _ = a.readConfig(ctx, name)
		}
	}
	shares := len(missing) + spareStreams
	for _, name := range readableStreams(ctx, a.nc, others) {
		_, err := a.readConfig(ctx, name)
		switch {
		case errors.Is(err, jetstream.ErrStreamNotFound):
			shares++
		case err != nil && !errors.Is(err, natsio.ErrDenied):
			return 0, fmt.Errorf("read the size of %s: %w", name, err)
		}
	}
	return shares, nil
}
