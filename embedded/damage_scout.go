package embedded

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/embedded/internal/filestore"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/wire"
)

const (
	scoutPollInterval = 100 * time.Millisecond
	// scoutRouteTimeout is how long a scout without damage waits for a quorum of other servers to connect.
	scoutRouteTimeout = 500 * time.Millisecond
	// scoutElectionTimeout is how long a scout waits for leaders before it continues without their word.
	scoutElectionTimeout = 12 * time.Second
)

// consultPeers confirms the copies of this server if it can, and returns a remedy for each damaged one.
func (i *instance) consultPeers(ctx context.Context) (_ map[string]remedy, err error) {
	if len(i.report.Damaged())+len(i.listUnconfirmed()) == 0 {
		return nil, nil
	}
	scout, err := i.launchScout(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, scout.stop()) }()
	c, err := scout.openComparison(ctx, i.report)
	if err != nil {
		return nil, explainConnectError(ctx, err)
	}
	defer c.close()
	began, lastLogged := time.Now(), time.Now()
	for natsio.Sleep(ctx, scoutPollInterval) {
		if err := scout.log.takeFatalError(); err != nil {
			return nil, i.set.explainStartError(err)
		}
		peers := c.surveyWitnesses(ctx)
		c.confirmCopies(ctx, peers)
		remedies := peers.chooseRemedies(i.report.Damaged(), i.set.Cluster.Servers, time.Since(began))
		blocked := slices.DeleteFunc(i.report.Damaged(), func(c *filestore.Copy) bool { return remedies[c.Name].isSafe })
		if i.isScoutDone(peers, blocked, remedies, time.Since(began)) {
			return remedies, nil
		}
		if len(blocked) > 0 && time.Since(lastLogged) >= waitLogInterval {
			lastLogged = time.Now()
			i.log.loud.Warn("JetStream is not ready", "why", i.explainDamage(blocked, remedies)+scout.log.describePeerError())
		}
	}
	return nil, notReadyError(ctx, "the server is still comparing its streams with their other replicas")
}

// isScoutDone reports whether waiting longer is useless. blocked holds the damaged copies that have no safe remedy.
func (i *instance) isScoutDone(peers witnesses, blocked []*filestore.Copy, remedies map[string]remedy, waited time.Duration) bool {
	canImprove := slices.ContainsFunc(blocked, func(c *filestore.Copy) bool { return !remedies[c.Name].isFinal })
	switch {
	case canImprove:
		return waited > scoutElectionTimeout && i.set.AcceptLoss == i.store.NameLoss(i.report)
	case len(blocked) > 0:
		return waited > refusalDelay
	case len(i.listUnconfirmed()) == 0:
		return true
	case peers.countRunning() > i.set.Cluster.Servers/2:
		return waited > scoutElectionTimeout
	}
	return waited > scoutRouteTimeout
}

// launchScout starts a server that has the name, the identity and the routes of i, but no JetStream and no clients.
func (i *instance) launchScout(ctx context.Context) (*instance, error) {
	scout := newInstance(ctx, i.set.forRole(roleScout))
	scout.identity = i.identity
	scout.log = newServerLog(i.set.Log, i.identity.Server, nil)
	o := scout.set.serverOptions(i.identity.Server, i.dir.path)
	var intact []string
	for _, c := range i.report.Select(func(c *filestore.Copy) bool { return len(c.Damage) == 0 && len(c.Groups) > 0 }) {
		intact = append(intact, c.Name)
	}
	o.Metadata[wire.MetadataIntactCopies] = strings.Join(intact, " ")
	return scout, scout.launchServer(ctx, o)
}
