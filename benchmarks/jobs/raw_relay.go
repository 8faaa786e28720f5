package jobs

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
)

// rawRows matches the rows of the outbox.
const rawRows = rawAccounts + ".outbox.*"

// rawRelay is the state of the outbox. The callers take turns at relaying, and each turn takes the rows of all of them.
type rawRelay struct {
	revisions [mostSenders]uint64 // by account

	turn    sync.Mutex
	relayed uint64 // the sequence of the last row that has left the outbox
}

// transact reads an account, stores it together with a row of the outbox, and waits until that row is relayed.
func (q *rawQueue) transact(_ context.Context, account int, j Job) error {
	input, err := json.Marshal(j)
	if err != nil {
		return err
	}

	subject := rawAccounts + ".account." + strconv.Itoa(account)
	query := fmt.Appendf(nil, `{"last_by_subj":%q}`, subject)
	_, err = q.request(&nats.Msg{Subject: "$JS.API.STREAM.MSG.GET." + rawAccounts, Data: query})
	if err != nil && natsio.Code(err) != jetstream.JSErrCodeMessageNotFound {
		return err
	}

	revision := &q.relay.revisions[account]
	row := newRawEntry(rawAccounts+".outbox."+rand.Text(), pad(input, rowPadding), 0)
	if *revision, err = q.storeAtomically(row, newRawEntry(subject, []byte("17"), *revision)); err != nil {
		return err
	}
	return q.relayUpTo(*revision - 1)
}

func newRawEntry(subject string, data []byte, revision uint64) *nats.Msg {
	return &nats.Msg{Subject: subject, Data: data, Header: nats.Header{
		jetstream.MsgIDHeader:               {rand.Text()},
		jetstream.ExpectedLastSubjSeqHeader: {strconv.FormatUint(revision, 10)},
	}}
}

// relayUpTo starts the jobs of the stored rows and removes those, until the row with a sequence is gone.
func (q *rawQueue) relayUpTo(seq uint64) error {
	r := &q.relay
	r.turn.Lock()
	defer r.turn.Unlock()

	for r.relayed < seq {
		rows, err := q.readDirect(rawAccounts, map[string]any{"seq": r.relayed + 1, "next_by_subj": rawRows, "batch": rawGroupSize})
		if err != nil {
			return err
		}
		if len(rows) == 0 { // The replica is behind.
			continue
		}

		if err := q.relayRows(rows); err != nil {
			return err
		}
		if r.relayed, err = strconv.ParseUint(rows[len(rows)-1].Header.Get(jetstream.SequenceHeader), 10, 64); err != nil {
			return err
		}
	}
	return nil
}

func (q *rawQueue) relayRows(rows []*nats.Msg) error {
	inputs := make([][]byte, len(rows))
	for i, m := range rows {
		inputs[i] = bytes.TrimSpace(m.Data)
	}
	if err := q.startAll(inputs); err != nil {
		return err
	}

	errs := make([]error, len(rows))
	var deletes sync.WaitGroup
	for i, m := range rows {
		request := fmt.Appendf(nil, `{"seq":%s,"no_erase":true}`, m.Header.Get(jetstream.SequenceHeader))
		deletes.Go(func() {
			_, errs[i] = q.request(&nats.Msg{Subject: "$JS.API.STREAM.MSG.DELETE." + rawAccounts, Data: request})
		})
	}
	deletes.Wait()
	return errors.Join(errs...)
}

func (q *rawQueue) flush(context.Context) error { return nil }
