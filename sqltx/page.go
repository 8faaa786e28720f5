package sqltx

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/packedjob"
	"github.com/catga/catga-go/internal/risk"
	"github.com/catga/catga-go/internal/wire"
	"github.com/catga/catga-go/jobs"
)

// page holds the oldest rows of the outbox.
type page struct {
	db      *DB
	refused map[string]time.Time // when NATS rejected a subject's first message; later ones wait behind it
	table   outboxTable
	rows    []*packedjob.Row
	full    bool
	// The rows that wait for a replaced job do not count toward the limits of the next page, or they could fill every page.
	waitingRows, waitingBytes int
}

// read loads the oldest rows of all subjects that are not backing off.
func (p *page) read(ctx context.Context) error {
	waiting := []any{""}
	for subject, at := range p.refused {
		if time.Since(at) > packedjob.SubjectBackoff {
			delete(p.refused, subject)
		} else {
			waiting = append(waiting, subject)
		}
	}
	maxRows, maxBytes := pageRows+min(p.waitingRows, maxWaitingRows), pageBytes+min(p.waitingBytes, maxWaitingBytes)
	query := fmt.Sprintf("SELECT id, subject, message FROM catga_outbox WHERE subject NOT IN (...) "+
		"AND subject NOT LIKE '%s%%' ORDER BY id LIMIT %d", unsendablePrefix, maxRows)
	query, args := p.db.dialect.expandList(query, ", ?", waiting)
	p.table, _ = p.db.locateOutbox(ctx)
	p.rows = nil
	p.full = false
	size := 0
	err := p.db.queryCommitted(ctx, p.table.qualify(query), args, func(rows *sql.Rows) (bool, error) {
		r := &packedjob.Row{Outbox: p.db.election}
		if err := rows.Scan(&r.ID, &r.Subject, &r.Data); err != nil {
			return false, err
		}
		if !strings.HasPrefix(r.Subject, wire.Cluster(p.db.node.Cluster()).Absolute("")) {
			r.Err = fmt.Errorf("the message for %.200s belongs to another cluster: give each cluster its own schema", r.Subject)
		}
		p.rows = append(p.rows, r)
		size += len(r.Data)
		p.full = len(p.rows) == maxRows || size > maxBytes
		return !p.full, nil
	})
	if err == nil && len(p.refused) > 0 {
		err = p.holdBehindSkipped(ctx)
	}
	if err != nil {
		return fmt.Errorf("read: %w", err)
	}
	return nil
}

// holdBehindSkipped keeps the starts and cancellations of a job from overtaking each other while a subject backs off.
func (p *page) holdBehindSkipped(ctx context.Context) error {
	_, skipsCancels := p.refused[p.db.cancelSubject()]
	var prefixes []any
	for _, r := range p.rows {
		if packedjob.IsCancel(r.Data) || skipsCancels && packedjob.Is(r.Data) {
			prefixes = append(prefixes, packedjob.OppositePrefix(r.Data))
		}
	}
	if len(prefixes) == 0 {
		return nil
	}
	ranges, err := p.db.findRows(ctx, p.table, prefixes)
	for _, other := range ranges {
		if _, skipped := p.refused[other.subject]; !skipped {
			continue
		}
		for _, r := range p.rows {
			if r.Err == nil && r.ID > other.first && string(packedjob.OppositePrefix(r.Data)) == other.prefix {
				r.Err = packedjob.ErrHeld
			}
		}
	}
	return err
}

// send stores the rows in NATS, and records the error of each.
func (p *page) send(ctx context.Context) {
	canceling, stop := context.WithTimeout(ctx, sendTimeout)
	defer stop()
	rest := packedjob.ApplyCancels(p.rows, func(rows []*packedjob.Row) { p.sendRows(canceling, rows) })
	sending, stop := context.WithTimeout(ctx, sendTimeout)
	defer stop()
	packedjob.SendBySubject(rest, func(rows []*packedjob.Row) { p.sendRows(sending, rows) })
	if err := p.backOffRefused(); ctx.Err() == nil { // Errors during shutdown are expected.
		p.db.warnStalled(err)
	}
}

// backOffRefused makes the next pages skip the subjects that are blocked, and returns one of the reasons.
func (p *page) backOffRefused() (reason error) {
	seen := map[string]bool{}
	p.waitingRows, p.waitingBytes = 0, 0
	for _, r := range p.rows {
		if packedjob.IsWaiting(r.Err) {
			p.waitingRows++
			p.waitingBytes += len(r.Data)
			if p.waitingRows <= maxWaitingRows && p.waitingBytes <= maxWaitingBytes {
				continue
			}
		}
		// Only the first message counts. A later one either ran out of time, or comes first in the next page.
		isFirst := !seen[r.Subject]
		seen[r.Subject] = true
		if !isFirst || r.Err == nil || packedjob.IsUnsendable(r.Err) {
			continue
		}
		isHeld := errors.Is(r.Err, packedjob.ErrHeld) // That is not a failure.
		if !isHeld {
			reason = r.Err
		}
		// While there is space, a cancellation stays in the page, so that it is there when the job's start is retried.
		if p.full || !isHeld && r.Subject != p.db.cancelSubject() {
			p.refused[r.Subject] = time.Now()
		}
	}
	return reason
}

// sendRows sends rows in order, and records the error of each.
func (p *page) sendRows(ctx context.Context, rows []*packedjob.Row) {
	packedjob.SendRows(rows, func(messages []cluster.Packed) ([]error, error) {
		err := jobs.SendPacked(ctx, p.db.node, messages)
		if batch, ok := errors.AsType[*cluster.BatchError](err); ok {
			return batch.Errors, err
		}
		return nil, err
	})
}

// removeFinished deletes the rows that were sent, sets aside those that never can be, and returns the number of both.
func (p *page) removeFinished(ctx context.Context) (removed int, err error) {
	var stored []any
	for _, r := range p.rows {
		if r.Err == nil {
			stored = append(stored, r.ID)
		}
	}
	if len(stored) > 0 {
		statement, args := p.db.dialect.buildDelete("catga_outbox", stored)
		if err := p.db.execCommitted(ctx, p.table.qualify(statement), args); err != nil {
			return 0, fmt.Errorf("delete sent messages: %w", err)
		}
	}
	removed = len(stored)
	for _, r := range p.rows {
		if !packedjob.IsUnsendable(r.Err) {
			continue
		}
		if err := p.setAside(ctx, r); err != nil {
			return removed, fmt.Errorf("set aside a message that cannot be sent (%w): %w", r.Err, err)
		}
		removed++
	}
	return removed, nil
}

// setAside marks a row as unsendable, so that it stops blocking its subject. It deletes the row and inserts a copy,
// because nodes do not have the UPDATE privilege.
func (p *page) setAside(ctx context.Context, r *packedjob.Row) error {
	subject := unsendablePrefix + r.Subject
	err := p.db.transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
		statement, args := p.db.dialect.buildDelete("catga_outbox", []any{r.ID})
		if rows, err := (stdTx{tx}).exec(ctx, p.table.qualify(statement), args...); err != nil || rows == 0 {
			return err // If no row was deleted, another relay was faster.
		}
		data := append([]byte{}, r.Data...) // Drivers scan an empty column as nil, which is NULL.
		_, err := tx.ExecContext(ctx, p.table.qualify(p.db.dialect.bindPlaceholders(insertOutbox)), subject, data)
		return err
	})
	if err == nil {
		p.db.log.Error("a committed message can never be sent; it is set aside in catga_outbox",
			"subject", subject, "bytes", len(r.Data), "err", r.Err, risk.Attr())
	}
	return err
}
