package sqltx

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// claimTime is the handled_at of a claim: the year 9999, which no release prunes. Earlier releases have kept claims in
	// another format one millisecond before it.
	claimTime = 253_370_764_800_001

	deleteClaimRow = "DELETE FROM catga_inbox WHERE id = ?"

	claimPollInterval = 200 * time.Millisecond // applies to errUndecided
	ownerTimeout      = time.Second
	ownerLifetime     = 30 * time.Second // A restore of NATS changes the owner, possibly while the node runs.
)

// claimStore reads and writes the claims that claim.go describes. It is safe for concurrent use. A node that cannot read the
// claims, or cannot ask NATS which ones are its own, refuses nothing.
type claimStore struct {
	db *DB

	mu          sync.Mutex
	history     claimHistory
	historyRead time.Time  // when its reading began
	lastRead    time.Time  // when a reading last ended, even if it failed
	owner       claimOwner // zero if it is unknown
	ownerRead   time.Time  // zero unless the owner comes from an existing registry
	reconnects  uint64     // of the connection when the owner was read
	formerOwner claimOwner // before a restore, whose claim is no rival
}

// checkSend returns an error if another cluster would take the rows that this node writes. In a healthy cluster, only its
// first call does I/O, and the monitor keeps the result current.
func (s *claimStore) checkSend(ctx context.Context) error {
	err := s.judgeSend()
	if err == nil && s.hasReadWithin(rivalTimeout) {
		return nil
	}
	for s.db.hasSpareConnection() {
		_, _ = s.refresh(ctx)
		if err = s.judgeSend(); !errors.Is(err, errUndecided) {
			return err
		}
		if !natsio.Sleep(ctx, claimPollInterval) {
			return fmt.Errorf("%w: %w", err, ctx.Err())
		}
	}
	if errors.Is(err, errUndecided) {
		return nil
	}
	return err
}

// judgeSend accepts any relay of this cluster, whatever its name for the database.
func (s *claimStore) judgeSend() error {
	return s.judge(func(own, other claimOwner) bool { return own.cluster == other.cluster })
}

func (s *claimStore) judgeRelay() error {
	return s.judge(func(own, other claimOwner) bool { return own == other })
}

func (s *claimStore) judge(matches func(own, other claimOwner) bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.owner == (claimOwner{}) {
		return nil
	}
	return s.history.judge(func(other claimOwner) bool { return matches(s.owner, other) || matches(s.formerOwner, other) }, time.Now())
}

func (s *claimStore) hasReadWithin(d time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.lastRead) < d
}

// refreshIfDue is refresh, unless the relay has just read the claims.
func (s *claimStore) refreshIfDue(ctx context.Context) {
	if !s.hasReadWithin(claimInterval) {
		_, _ = s.refresh(ctx)
	}
}

// refresh reads the claims, and returns their rows.
func (s *claimStore) refresh(ctx context.Context) (ids [][]byte, err error) {
	began := time.Now()
	ids, err = s.readRows(ctx)

	s.mu.Lock()
	if err == nil && !began.Before(s.historyRead) { // An older reading could make the next one look like a renewal.
		if began.Sub(s.historyRead) > rivalTimeout { // A renewal since then would not prove that the relay still runs.
			s.history = nil
		}
		s.history = s.history.withReading(decodeClaims(ids), time.Now())
		s.historyRead = began
	}
	isUnknown := s.ownerRead.IsZero() && len(ids) > 0
	s.mu.Unlock()

	if isUnknown || s.judgeRelay() != nil {
		s.lookUpOwner(ctx)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastRead = time.Now()
	return ids, err
}

func (s *claimStore) readRows(ctx context.Context) (ids [][]byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()

	query := s.qualify(ctx, fmt.Sprint("SELECT id FROM catga_inbox WHERE handled_at = ", int64(claimTime)))
	err = s.db.queryCommitted(ctx, query, nil, func(rows *sql.Rows) (bool, error) {
		var id []byte
		err := rows.Scan(&id)
		ids = append(ids, id)
		return true, err
	})
	return ids, err
}

// lookUpOwner asks NATS for the identity of the cluster. After an error, a known one stays.
func (s *claimStore) lookUpOwner(ctx context.Context) {
	reconnects := s.db.node.Conn().Stats().Reconnects
	created, err := s.readRegistryCreation(ctx)

	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil:
		s.setOwner(newClaimOwner(s.db.node.Cluster(), created, s.db.name))
		s.reconnects = reconnects
	case !s.ownerRead.IsZero():
	case errors.Is(err, jetstream.ErrStreamNotFound): // Before the cluster's first Join, no claim is its own.
		s.owner = newClaimOwner(s.db.node.Cluster(), time.Time{}, s.db.name)
	default:
		s.owner = claimOwner{}
	}
}

// setOwner records the owner that NATS has confirmed. The caller must hold the lock.
func (s *claimStore) setOwner(owner claimOwner) {
	if owner != s.owner && !s.ownerRead.IsZero() {
		s.formerOwner = s.owner
	}
	s.owner = owner
	s.ownerRead = time.Now()
}

func (s *claimStore) readRegistryCreation(ctx context.Context) (time.Time, error) {
	nc := s.db.node.Conn()
	if !nc.IsConnected() {
		return time.Time{}, nats.ErrDisconnected
	}
	js, err := jetstream.New(nc)
	if err != nil {
		return time.Time{}, err
	}

	ctx, cancel := context.WithTimeout(ctx, ownerTimeout)
	defer cancel()
	info, err := read.CurrentInfo(ctx, js, wire.Cluster(s.db.node.Cluster()).Stream(wire.Members))
	if err != nil {
		return time.Time{}, err
	}
	return info.Created, nil
}

// renew stores the claim of the relay, unless it has to yield to another one. The relay works without a claim, so errors
// are left to pruneInbox, which uses the same table.
func (s *claimStore) renew(ctx context.Context) {
	s.mu.Lock()
	isStale := time.Since(s.ownerRead) > ownerLifetime || s.reconnects != s.db.node.Conn().Stats().Reconnects
	s.mu.Unlock()
	if isStale {
		s.lookUpOwner(ctx)
	}

	host, _ := os.Hostname()
	node := s.db.node
	s.store(ctx, time.Now(), fmt.Sprintf("%s/%s (%s, pid %d on %s)", node.Cluster(), node.ID(), s.db.election, os.Getpid(), host))
}

// resign backdates the claim, so that another cluster that starts afterwards does not wait for it to be renewed.
func (s *claimStore) resign(ctx context.Context) { s.store(ctx, time.Now().Add(-claimTimeout), "") }

func (s *claimStore) store(ctx context.Context, heartbeat time.Time, relay string) {
	stored, err := s.refresh(ctx)
	s.mu.Lock()
	own := claim{owner: s.owner, rank: s.history.rankOf(s.owner), heartbeat: heartbeat, relay: relay}
	isIdentified := !s.ownerRead.IsZero()
	s.mu.Unlock()
	if err != nil || !isIdentified || s.judgeRelay() != nil {
		return
	}

	remove, insert := planRenewal(stored, own)
	_ = s.replaceRows(ctx, remove, insert)
}

// replaceRows deletes and inserts rows of claims atomically.
func (s *claimStore) replaceRows(ctx context.Context, remove, insert [][]byte) error {
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()

	d := s.db.dialect
	isHeartbeat := len(remove) == 1 && len(insert) == 1
	if isHeartbeat && d == Postgres { // One statement replaces the four of a transaction.
		replaceRow := s.qualify(ctx, d.bindPlaceholders("WITH old AS ("+deleteClaimRow+") "+dialects[d].insertInbox))
		_, err := s.db.sql.ExecContext(ctx, replaceRow, remove[0], insert[0], int64(claimTime))
		return err
	}

	removeRow := s.qualify(ctx, d.bindPlaceholders(deleteClaimRow))
	insertRow := s.qualify(ctx, d.bindPlaceholders(dialects[d].insertInbox))
	return s.db.transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
		for _, id := range remove {
			if _, err := tx.ExecContext(ctx, removeRow, id); err != nil {
				return err
			}
		}
		for _, id := range insert {
			if _, err := tx.ExecContext(ctx, insertRow, id, int64(claimTime)); err != nil {
				return err
			}
		}
		return nil
	})
}

// qualify makes a statement refer to the inbox beside the pool's outbox.
func (s *claimStore) qualify(ctx context.Context, statement string) string {
	table, _ := s.db.locateOutbox(ctx)
	return strings.ReplaceAll(statement, "catga_inbox", table.prefix+"catga_inbox")
}
