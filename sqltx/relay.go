package sqltx

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
)

const (
	pageRows  = 500     // maximum number of rows in a page
	pageBytes = 8 << 20 // a page ends with the row that exceeds this size

	busyPollInterval = 10 * time.Millisecond // how often the outbox is polled for busyPeriod after a Send
	busyPeriod       = 6 * time.Second       // most transactions commit within this time
	wakeInterval     = time.Second           // minimum time between two wake-up messages from one node
	idlePollInterval = time.Second
	errorBackoff     = 100 * time.Millisecond

	sendTimeout      = 3 * time.Second // per page; an unresponsive subject delays the others for this long
	subjectBackoff   = time.Second     // how long a subject is skipped after NATS rejected its first message
	statementTimeout = 10 * time.Second
	resignAfter      = 5 * time.Second // of database errors, because another node may still reach the database
	warnInterval     = time.Minute
	pruneInterval    = time.Minute
	inboxRetention   = 7 * 24 * time.Hour
)

// runRelay stores committed outbox rows in NATS and then deletes them. It runs on one elected node. If that node
// crashes between the two steps, its successor sends the rows again and NATS deduplicates them. Deduplication also
// covers the overlap with a former leader that does not yet know that its term has ended.
func (db *DB) runRelay(ctx context.Context, term cluster.Term) error {
	wakes := make(chan struct{}, 1)
	sub, err := db.node.Conn().Subscribe(db.wakeSubject, func(*nats.Msg) {
		select {
		case wakes <- struct{}{}:
		default:
		}
	})
	if err != nil {
		return err
	}
	defer func() { _ = sub.Unsubscribe() }()
	p := page{db: db, term: term, refused: map[string]time.Time{}}
	var lastPrune time.Time
	for lastActivity, lastSuccess := time.Now(), time.Now(); ; {
		sent, full, err := p.send(ctx)
		if err == nil && time.Since(lastPrune) > pruneInterval {
			var more bool
			if more, err = db.pruneInbox(ctx); !more {
				lastPrune = time.Now()
			}
		}
		switch {
		case ctx.Err() != nil || !term.Held():
			return nil
		case err == nil:
			lastSuccess = time.Now()
		case time.Since(lastSuccess) > resignAfter:
			return nil
		}
		db.warnStalled(err)
		if sent > 0 {
			lastActivity = time.Now()
		}
		pause, wake := idlePollInterval, wakes
		switch {
		case err != nil:
			pause = errorBackoff
		case full:
			pause = 0
		case time.Since(lastActivity) < busyPeriod:
			pause, wake = busyPollInterval, nil
		}
		select {
		case <-time.After(pause):
		case <-wake:
			lastActivity = time.Now()
		case <-ctx.Done():
		}
	}
}

// warnStalled logs err, if it is not nil, at most once per warnInterval.
func (db *DB) warnStalled(err error) {
	if err != nil && time.Since(db.lastWarning) > warnInterval {
		db.lastWarning = time.Now()
		cfg := db.node.Config()
		cfg.Log.Warn("cannot send committed messages; they remain in catga_outbox",
			"cluster", cfg.Cluster, "node", cfg.Node, "err", err)
	}
}

// page holds the oldest rows of the outbox.
type page struct {
	db       *DB
	term     cluster.Term
	refused  map[string]time.Time // when NATS rejected a subject's first message; later ones wait behind it
	ids      []any
	messages []cluster.Packed
}

// send reads the next page, stores it in NATS and deletes the stored rows. It returns their number and whether the page
// was full.
func (p *page) send(ctx context.Context) (sent int, full bool, err error) {
	if full, err = p.read(ctx); err != nil || !p.term.Held() {
		return 0, false, err
	}
	bySubject := map[string][]int{}
	for i, m := range p.messages {
		bySubject[m.Subject] = append(bySubject[m.Subject], i)
	}
	limited, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	errs := make([]error, len(p.messages))
	var sending sync.WaitGroup
	for _, all := range bySubject {
		sending.Go(func() { p.sendSubject(limited, all, errs) })
	}
	sending.Wait()
	for subject, all := range bySubject {
		// Only the first message counts. A later one either ran out of time, or comes first in the next page.
		if refusal := errs[all[0]]; refusal != nil {
			p.refused[subject] = time.Now()
			err = refusal
		}
	}
	if ctx.Err() == nil { // Errors during shutdown are expected.
		p.db.warnStalled(err)
	}
	var stored []any
	for i, err := range errs {
		if err == nil {
			stored = append(stored, p.ids[i])
		}
	}
	if len(stored) == 0 {
		return 0, full, nil
	}
	return len(stored), full, p.db.deleteRows(ctx, "catga_outbox", stored)
}

// sendSubject sends the messages at the given indexes in order, and records the error of each in errs.
func (p *page) sendSubject(ctx context.Context, indexes []int, errs []error) {
	messages := make([]cluster.Packed, len(indexes))
	for n, i := range indexes {
		messages[n] = p.messages[i]
	}
	err := p.db.node.SendPacked(ctx, messages)
	batch, _ := errors.AsType[*cluster.BatchError](err)
	for n, i := range indexes {
		if errs[i] = err; batch != nil {
			errs[i] = batch.Errors[n]
		}
	}
}

// read loads the oldest rows of all subjects that are not backing off, and reports whether the page is full.
func (p *page) read(ctx context.Context) (full bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	waiting := []any{""}
	for subject, at := range p.refused {
		if time.Since(at) > subjectBackoff {
			delete(p.refused, subject)
		} else {
			waiting = append(waiting, subject)
		}
	}
	statement, values := p.db.dialect.expandList("SELECT id, subject, message FROM catga_outbox WHERE subject NOT IN (...) ORDER BY id LIMIT "+fmt.Sprint(pageRows), ", ?", waiting)
	rows, err := p.db.sql.QueryContext(ctx, statement, values...)
	if err != nil {
		return false, fmt.Errorf("read: %w", p.db.addSchemaAdvice(err))
	}
	defer rows.Close()
	p.ids, p.messages = nil, nil
	for size := 0; !full && rows.Next(); full = len(p.ids) == pageRows || size > pageBytes {
		var id int64
		var m cluster.Packed
		if err := rows.Scan(&id, &m.Subject, &m.Data); err != nil {
			return false, fmt.Errorf("read: %w", err)
		}
		p.ids, p.messages = append(p.ids, id), append(p.messages, m)
		size += len(m.Data)
	}
	return full, rows.Err()
}

// pruneInbox deletes one page of expired inbox rows and reports whether more may remain.
func (db *DB) pruneInbox(ctx context.Context) (more bool, err error) {
	old, err := db.selectExpired(ctx)
	if err != nil || len(old) == 0 {
		return false, err
	}
	return len(old) == pageRows, db.deleteRows(ctx, "catga_inbox", old)
}

// selectExpired returns the IDs of one page of expired inbox rows. Deleting by time directly would block on the rows of
// running handlers.
func (db *DB) selectExpired(ctx context.Context) (ids []any, err error) {
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	statement := db.dialect.bindPlaceholders("SELECT id FROM catga_inbox WHERE handled_at < ? LIMIT " + fmt.Sprint(pageRows))
	rows, err := db.sql.QueryContext(ctx, statement, time.Now().Add(-inboxRetention).UnixMilli())
	if err != nil {
		return nil, db.addSchemaAdvice(err)
	}
	defer rows.Close()
	for rows.Next() {
		var id []byte
		if err := rows.Scan(&id); err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, rows.Err()
}

func (db *DB) deleteRows(ctx context.Context, table string, ids []any) error {
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	statement, values := db.dialect.buildDelete(table, ids)
	_, err := db.sql.ExecContext(ctx, statement, values...)
	return db.addSchemaAdvice(err)
}
