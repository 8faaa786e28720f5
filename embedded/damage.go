package embedded

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/catga/catga-go/embedded/internal/filestore"
	"github.com/catga/catga-go/internal/risk"
)

// A server checks its store before nats-server opens it:
//
//  1. Package filestore finds the damage that the files themselves reveal.
//  2. A clustered server that has damage, or has crashed, joins its peers as a scout: a server without JetStream, which can
//     neither vote nor lead. The leaders tell it whether its copies lack messages, and which copies they can replace.
//  3. It sets those copies aside, and Raft refills them like those of a new server. Any other damage needs AcceptLoss.
//
// If a stream has no leader without this server, the server starts and asks then. On damage, it stops and returns to step 1.

// confirmTimeout is how long a healthy server tries to compare its copies before it starts without that.
const confirmTimeout = time.Minute

// restartError tells startInstance that the store needs a repair, which a running server does not allow.
type restartError struct {
	damage map[string][]filestore.Damage // by stream
	stuck  []string                      // see stalemate.go
}

func (*restartError) Error() string { return "the server must restart to repair its store" }

// checkStore returns nil if nats-server may open the store.
func (i *instance) checkStore(ctx context.Context) error {
	if err := i.store.FinishSetAside(); err != nil {
		return unusableDirError(i.dir.path, err)
	}
	report, err := i.store.Check(ctx, i.set.SyncEvery == 0)
	if ctx.Err() != nil {
		return notReadyError(ctx, "the server is still checking its streams")
	}
	if err != nil {
		return unusableDirError(i.dir.path, err)
	}
	i.report = report
	if !report.IsSealed && len(report.Copies) > 0 && !i.set.Cluster.isEnabled() {
		i.recovered = time.Now()
	}
	if report.Skipped != "" && len(report.Copies) > 0 {
		i.log.loud.Warn("the checksums of the stored messages were not verified", "why", report.Skipped)
	}
	for name, damage := range i.set.restart.damage {
		if c := report.Copies[name]; c != nil {
			c.Damage = damage
		}
	}
	var remedies map[string]remedy
	if i.set.Cluster.isEnabled() {
		if remedies, err = i.consultPeers(ctx); err != nil {
			return i.explainScoutError(ctx, err)
		}
	}
	if err := i.repairStore(remedies); err != nil {
		return err
	}
	if err := errors.Join(i.store.Release(report), i.breakStalemate()); err != nil {
		return unusableDirError(i.dir.path, err)
	}
	return nil
}

// explainScoutError reports the damage instead of err if the server has waited in vain for its peers.
func (i *instance) explainScoutError(ctx context.Context, err error) error {
	damaged := i.report.Damaged()
	if ctx.Err() == nil || len(damaged) == 0 {
		return err
	}
	err = notReadyError(ctx, i.explainDamage(damaged, witnesses{}.chooseRemedies(damaged, i.set.Cluster.Servers, 0)))
	return &detailedError{sentinel: ErrDamaged, causes: []error{err}, text: err.Error()}
}

// repairStore applies the remedy of each damaged copy, or changes nothing if one of them would lose data unasked.
func (i *instance) repairStore(remedies map[string]remedy) error {
	damaged := i.report.Damaged()
	loss := i.store.NameLoss(i.report)
	if len(damaged) == 0 {
		if i.set.AcceptLoss != "" {
			i.log.warn("AcceptLoss has no effect, because nothing is damaged: remove it")
		}
		return nil
	}
	var replaced, salvaged, refused []*filestore.Copy
	for _, c := range damaged {
		r := remedies[c.Name]
		wasMovedAway := !c.IsReplicated() && i.store.WasRemoved(c)
		switch {
		case r.isSafe, r.hasSource && i.set.AcceptLoss == loss:
			replaced = append(replaced, c)
		case wasMovedAway, c.Name != filestore.Metadata && i.set.AcceptLoss == loss: // A cluster deletes unlisted streams.
			salvaged = append(salvaged, c)
		default:
			refused = append(refused, c)
		}
	}
	if len(refused) > 0 {
		return &detailedError{sentinel: ErrDamaged, causes: []error{ErrNotReady}, text: i.explainDamage(refused, remedies)}
	}
	incident := time.Now().UTC().Format("20060102T150405.000Z")
	log := i.log.loud.With("originals", i.store.IncidentDir(incident))
	for _, c := range salvaged {
		if err := i.store.Salvage(incident, c); err != nil {
			return unusableDirError(i.dir.path, err)
		}
		log.Warn("starting without the damaged or missing data", "copy", c.Title(), "damage", c.DescribeDamage(), risk.Attr())
	}
	if err := i.store.SetAside(incident, replaced); err != nil {
		return unusableDirError(i.dir.path, err)
	}
	for _, c := range replaced {
		log.Warn("set a damaged copy aside, and copying it from the other servers: check this disk",
			"copy", c.Title(), "damage", c.DescribeDamage(), risk.Attr())
	}
	for _, c := range damaged {
		delete(i.report.Copies, c.Name)
	}
	return nil
}

// explainDamage describes the copies that keep the server from starting, and the ways on.
func (i *instance) explainDamage(copies []*filestore.Copy, remedies map[string]remedy) string {
	accept := fmt.Sprintf(", or set AcceptLoss (CATGA_ACCEPT_LOSS=%s) to start once without the damaged data",
		i.store.NameLoss(i.report))
	var problems []string
	for _, c := range copies {
		problem := c.Title() + " is damaged: " + c.DescribeDamage()
		r := remedies[c.Name]
		if r.obstacle != "" {
			problem += ", and " + r.obstacle
		}
		if c.Name == filestore.Metadata && !r.hasSource {
			accept = ""
		}
		problems = append(problems, problem)
	}
	if i.set.AcceptLoss != "" && accept != "" {
		accept += fmt.Sprintf(" (%.40q names another loss)", i.set.AcceptLoss)
	}
	return fmt.Sprintf("%s. Nothing in %s was changed: restore a backup into an empty directory%s",
		strings.Join(problems, "; "), filepath.Join(i.dir.path, storeDir), accept)
}

// confirmAfterStart returns why the copies that the scout could not confirm are still unconfirmed, or "".
func (i *instance) confirmAfterStart(ctx context.Context) (reason string, _ error) {
	if len(i.listUnconfirmed()) == 0 {
		return "", nil
	}
	c, err := i.openComparison(ctx, i.report)
	if err != nil {
		return err.Error(), nil
	}
	defer c.close()
	c.confirmCopies(ctx, c.surveyWitnesses(ctx))
	late := &restartError{damage: map[string][]filestore.Damage{}}
	for _, damaged := range i.report.Damaged() {
		late.damage[damaged.Name] = damaged.Damage
	}
	if len(late.damage) > 0 {
		return "", late
	}
	for _, left := range i.listUnconfirmed() {
		if !i.hasDoubtLasted("all copies", confirmTimeout) {
			return "comparing " + left.Title() + " with its other replicas after a crash", nil
		}
		i.log.loud.Warn("a copy was not compared with its other replicas, because they do not respond", "copy", left.Title())
		left.Gaps, left.Positions = nil, nil
	}
	return "", nil
}

// hasDoubtLasted reports whether the first call for a subject was at least that long ago.
func (i *instance) hasDoubtLasted(subject string, limit time.Duration) bool {
	if i.doubtedSince[subject].IsZero() {
		i.doubtedSince[subject] = time.Now()
	}
	return time.Since(i.doubtedSince[subject]) >= limit
}

func (i *instance) listUnconfirmed() []*filestore.Copy {
	return i.report.Select((*filestore.Copy).IsUnconfirmed)
}
