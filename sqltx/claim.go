package sqltx

import (
	"bytes"
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/risk"
)

// Two clusters on one outbox share nothing but the database, so that is where their relays have to meet. Each relay
// replaces the claims that it finds with its own. A claim that appears later in its term cannot be that of a predecessor
// or a successor, so it belongs to a rival. This needs no identity of the cluster, which a restore would change, and it
// locks nobody out.
//
// A claim is stored in the inbox, because that needs neither a migration nor another privilege. It describes the relay in
// a few rows, whose IDs consist of a random tag, a position and a part of the text.

const (
	claimTime      = 253_370_764_800_000 // handled_at of a claim: the year 9999, which no release prunes
	claimTagBytes  = 3
	claimTextBytes = 12

	claimInterval        = 10 * time.Second
	overdueClaimInterval = time.Second // applies while an announced row is missing
)

// claim marks an outbox as relayed during one term. It is safe for concurrent use.
type claim struct {
	db          *DB
	term        cluster.Term
	tag         [claimTagBytes]byte
	stored      atomic.Bool
	lastWarning atomic.Int64 // in Unix milliseconds
}

func newClaim(db *DB, term cluster.Term) *claim {
	c := &claim{db: db, term: term}
	_, _ = rand.Read(c.tag[:]) // It never fails.
	return c
}

// renew reports a rival, and stores the claim unless it is the only one. The relay works without a claim, so errors are
// left to pruneInbox, which uses the same table.
func (c *claim) renew(ctx context.Context) {
	exists, others, err := c.check(ctx)
	if err != nil || exists && len(others) == 0 || !c.term.Held() {
		return
	}
	if c.replace(ctx, others) == nil {
		c.stored.Store(true)
	}
}

// check reports a rival. It returns whether this claim exists, and the rows of all others.
func (c *claim) check(ctx context.Context) (exists bool, others [][]byte, err error) {
	wasStored := c.stored.Load()
	query := c.qualify(ctx, fmt.Sprint("SELECT id FROM catga_inbox WHERE handled_at = ", int64(claimTime)))
	err = c.db.queryCommitted(ctx, query, nil, func(rows *sql.Rows) (bool, error) {
		var id []byte
		err := rows.Scan(&id)
		if bytes.HasPrefix(id, c.tag[:]) {
			exists = true
		} else if len(id) > claimTagBytes {
			others = append(others, id)
		}
		return true, err
	})
	if err == nil && wasStored && len(others) > 0 {
		err = c.warnOfRival(ctx, decodeClaim(others))
	}
	return exists, others, err
}

// warnOfRival returns an error instead if the other relay may be the successor of this one.
func (c *claim) warnOfRival(ctx context.Context, rival string) error {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	holder, err := c.db.node.Holder(ctx, c.db.election)
	if err != nil {
		return err
	}
	if holder.Fence != c.term.Fence() || !c.term.Held() {
		return cluster.ErrTermEnded
	}
	if now := time.Now().UnixMilli(); now-c.lastWarning.Load() > warnInterval.Milliseconds() {
		c.lastWarning.Store(now)
		c.db.log.Warn("another cluster relays the same catga_outbox, and can take this cluster's messages; give each "+
			"cluster and each parallel test its own database or schema, and pass sqltx.New one name per database",
			"other", rival, risk.Attr())
	}
	return nil
}

func (c *claim) replace(ctx context.Context, others [][]byte) error {
	d := c.db.dialect
	remove := c.qualify(ctx, d.bindPlaceholders("DELETE FROM catga_inbox WHERE id = ?"))
	insert := c.qualify(ctx, d.bindPlaceholders(dialects[d].insertInbox))
	return c.db.transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
		for _, id := range others {
			if _, err := tx.ExecContext(ctx, remove, id); err != nil {
				return err
			}
		}
		for _, id := range c.encode() {
			if _, err := tx.ExecContext(ctx, insert, id, int64(claimTime)); err != nil {
				return err
			}
		}
		return nil
	})
}

// qualify makes a statement refer to the inbox beside the relay's outbox.
func (c *claim) qualify(ctx context.Context, statement string) string {
	table, _ := c.db.locateOutbox(ctx)
	return strings.Replace(statement, "catga_inbox", table.prefix+"catga_inbox", 1)
}

func (c *claim) encode() (ids [][]byte) {
	host, _ := os.Hostname()
	text := fmt.Appendf(nil, "%s/%s (%s, pid %d on %s)", c.db.node.Cluster(), c.db.node.ID(), c.db.election, os.Getpid(), host)
	for part := range slices.Chunk(text, claimTextBytes) {
		padding := make([]byte, claimTextBytes-len(part))
		ids = append(ids, slices.Concat(c.tag[:], []byte{byte(len(ids))}, part, padding))
	}
	return ids
}

// decodeClaim returns the text of one of the claims that have the given rows.
func decodeClaim(ids [][]byte) string {
	var text []byte
	for _, id := range slices.SortedFunc(slices.Values(ids), bytes.Compare) {
		if bytes.HasPrefix(id, ids[0][:claimTagBytes]) {
			text = append(text, id[claimTagBytes+1:]...)
		}
	}
	return string(bytes.TrimRight(text, "\x00"))
}
