package sqltx

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/packedjob"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/jobs"
)

// keysPerQuery limits the placeholders of a lookup. It is a power of two, so expandList adds none.
const keysPerQuery = 512

// EnableJobs lets the cluster start jobs in this database's transactions, with [DB.StartJob]. Call it once before Join,
// on the members that call [New] for the database.
//
// It registers a call handler of the kind "catga.outbox.<name>". Before any node reports that a job does not exist, it
// calls that handler to search the outbox. The handler runs within Config.Middleware like any other.
//
// EnableJobs panics in the same cases as [cluster.Handle].
func (db *DB) EnableJobs() {
	finder := &jobFinder{db: db}
	db.node.HandleRaw(db.lookupKind, finder.handleLookup)
}

// StartJob starts a job as part of tx, which is any transaction that [DB.SendTx] accepts. The job exists if and only if
// tx commits: from then on, [jobs.Get], [jobs.Result] and the other functions of package jobs find it on every node.
// Neither StartJob nor the commit needs NATS to be available. Roll back tx if StartJob returns an error.
//
// The ID, target and options are those of [jobs.Start], but the ID is compared with existing jobs only after the
// commit. If it belongs to a job of another kind, the message becomes a dead letter. Jobs and messages with the same
// [cluster.Key] are ordered as described for [DB.Send].
//
// StartJob returns an error if no member of the cluster has called [DB.EnableJobs] for the database.
func (db *DB) StartJob(
	ctx context.Context, tx any, id string, to cluster.Target, m cluster.Message, opts ...cluster.SendOption,
) error {
	fail := func(err error) error { return fmt.Errorf("sqltx: start job: %w", err) }
	adapted, err := adaptTransaction(tx)
	if err != nil {
		return fail(err)
	}
	packed, err := jobs.Pack(ctx, db.node, id, to, m, opts...)
	if err != nil {
		return fail(err)
	}
	view, servesLookups := db.node.View(), func(m cluster.Member) bool { return m.Handles(db.lookupKind) }
	if !slices.ContainsFunc(view.Members, servesLookups) && !slices.ContainsFunc(view.Offline, servesLookups) {
		return fail(errors.New("jobs are not enabled for this database: call EnableJobs before Join, on a member"))
	}
	if err := db.insertMessages(ctx, adapted, packed); err != nil {
		return fail(err)
	}
	return nil
}

// jobFinder searches the outbox for jobs. The table has no index for that, because it is normally almost empty. So that
// a backlog is not scanned once per caller, one search runs at a time and serves all lookups that were waiting.
type jobFinder struct {
	db       *DB
	prefixes flight.Registry[string, []byte] // of the waiting lookups, by key
	searches flight.Group[struct{}, map[string]packedjob.Reply]
}

func (f *jobFinder) handleLookup(call context.Context, m *cluster.Msg[cluster.Raw]) (cluster.Raw, error) {
	var key string
	if err := json.Unmarshal(m.Body.Data, &key); err != nil {
		return cluster.Raw{}, cluster.Permanent(fmt.Errorf("sqltx: decode the key of a job: %w", err))
	}
	// The queries get none of the call's values, because connection hooks may use them to select a tenant's schema.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(call, cancel)()
	reply, err := f.findJob(ctx, key)
	if err != nil && !missingTable.MatchString(err.Error()) { // Nothing can have been committed to a missing table.
		return cluster.Raw{}, fmt.Errorf("sqltx: search catga_outbox: %w", err)
	}
	data, err := json.Marshal(reply)
	return cluster.Raw{Name: m.Body.Name, Data: data}, err
}

func (f *jobFinder) findJob(ctx context.Context, key string) (packedjob.Reply, error) {
	prefix, release := f.prefixes.Acquire(key, func() []byte { return packedjob.Prefix(key) })
	defer release()
	table, _ := f.db.locateOutbox(ctx)
	found, err := f.searches.Do(ctx, struct{}{}, func() (map[string]packedjob.Reply, error) {
		return f.searchOutbox(ctx, table)
	})
	reply := found[string(prefix)]
	if err != nil || reply.First == 0 {
		return reply, err
	}
	query := table.qualify(f.db.dialect.bindPlaceholders("SELECT message FROM catga_outbox WHERE id = ?"))
	err = f.db.queryCommitted(ctx, query, []any{reply.First}, func(rows *sql.Rows) (bool, error) {
		var data []byte
		if err := rows.Scan(&data); err != nil {
			return false, err
		}
		var row struct {
			Job json.RawMessage `json:"job"`
		}
		_ = json.Unmarshal(data, &row) // The relay reports a corrupt row.
		reply.Job = row.Job
		return false, nil
	})
	return reply, err
}

// searchOutbox returns the range of committed rows for each waiting lookup that has any, by prefix.
func (f *jobFinder) searchOutbox(ctx context.Context, table outboxTable) (map[string]packedjob.Reply, error) {
	search := fmt.Sprintf("SELECT substr(message, 1, %[1]d), min(id), max(id) FROM catga_outbox "+
		"WHERE substr(message, 1, %[1]d) IN (...) AND subject NOT LIKE '%[2]s%%' GROUP BY 1",
		packedjob.PrefixLen, unsendablePrefix)
	found := map[string]packedjob.Reply{}
	for chunk := range slices.Chunk(f.prefixes.Values(), keysPerQuery) {
		values := make([]any, len(chunk))
		for i, prefix := range chunk {
			values[i] = prefix
		}
		query, args := f.db.dialect.expandList(search, ", ?", values)
		err := f.db.queryCommitted(ctx, table.qualify(query), args, func(rows *sql.Rows) (bool, error) {
			var prefix []byte
			var reply packedjob.Reply
			err := rows.Scan(&prefix, &reply.First, &reply.Last)
			found[string(prefix)] = reply
			return true, err
		})
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}
