package msgstore

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/flight"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// A receipt says that a row of an outbox, and the earlier rows for the same delayed message, must not be sent again. It is
// stored before the message of the row is replaced or removed. repeat.go has the decisions.
//
// One wildcard matches the delayed messages of an ID and their receipts, and each write of a row is conditional on its last
// sequence. A relay therefore cannot miss a receipt, however long it stalls between its reads and its write.
//
// Receipts do not expire, because an outbox can be down for any time. Only newer ones displace them.

const (
	// receiptSpaceDivisor is the inverse of the share of LATER that receipts keep.
	receiptSpaceDivisor = 32
	// receiptSlackDivisor is the inverse of the average excess over that share. A trim visits every subject of the stream.
	receiptSlackDivisor = 8
)

// revision is the condition of a write: the sequence of the last message that matches a filter, or 0 if there is none.
type revision struct {
	filter string
	seq    uint64
}

// idToken returns the hash of the ID in the subject of a delayed message.
func (s *Store) idToken(subject string) string {
	_, name := s.names.ParseSubject(subject)
	token, _, _ := strings.Cut(name, ".")
	return token
}

// idFilter returns a wildcard for the delayed messages and the receipts that have the same ID as the message on a subject.
func (s *Store) idFilter(subject string) string {
	return s.names.Subject(wire.Delayed, s.idToken(subject)+".>")
}

// receiptSubject returns where the rows of one outbox for the delayed message on a subject have their receipt.
func (s *Store) receiptSubject(subject string, row wire.Row) string {
	return s.names.ReceiptSubject(s.idToken(subject), hashToken(s.names.Relative(subject)+" "+row.Outbox))
}

// storeReceipt stores the receipt of a row for the delayed message on a subject, and returns the revision that the filter has
// afterwards. The condition keeps a slow caller from overwriting the receipt of a later row.
func (s *Store) storeReceipt(ctx context.Context, subject string, row wire.Row, expected revision) (revision, error) {
	receipt := &nats.Msg{Subject: s.receiptSubject(subject, row), Header: nats.Header{
		wire.HeaderRow:      {row.String()},
		jetstream.MsgRollup: {jetstream.MsgRollupSubject},
	}}

	var ack *jetstream.PubAck
	err := natsio.Retry(ctx, s.NC, func(ctx context.Context) (err error) {
		ack, err = write.Publish(ctx, s.JS, receipt, write.IfRevisionOf(expected.seq, expected.filter))
		return err
	})
	if err != nil {
		return expected, fmt.Errorf("record that the row of an outbox has been sent: %w", err)
	}
	s.trimReceipts(ctx)

	if expected.filter != subject {
		expected.seq = ack.Sequence
	}
	return expected, nil
}

// storeReceiptsOf stores the receipts for delayed messages that are about to be removed. One that has left needs none.
func (s *Store) storeReceiptsOf(ctx context.Context, ms []read.Message) error {
	return flight.ForEach(maxConcurrentReplacements, len(ms), func(i int) error {
		m := ms[i]
		row := rowOf(m.Header)
		if row.Outbox == "" {
			return nil
		}

		_, err := s.storeReceipt(ctx, m.Subject, row, revision{m.Subject, m.Seq})
		if natsio.IsRevisionConflict(err) {
			return nil
		}
		return err
	})
}

// trimReceipts removes the oldest receipts now and then. Chance decides when, so that short-lived processes do their part. The
// next trim makes up for one that fails.
func (s *Store) trimReceipts(ctx context.Context) {
	limit, err := s.readLaterLimit(ctx)
	if err != nil {
		return
	}
	if limit <= 0 {
		limit = provision.LaterBytes
	}

	keep := max(uint64(limit)/receiptSpaceDivisor/headerAllowance, receiptSlackDivisor)
	if rand.N(keep/receiptSlackDivisor) == 0 {
		_ = write.Trim(ctx, s.NC, s.Stream(Later), s.names.ReceiptSubject("*", "*"), keep)
	}
}

// readLaterLimit returns the size limit of LATER, which is negative if there is none. It makes a request only the first time.
func (s *Store) readLaterLimit(ctx context.Context) (int, error) {
	l := &s.laterUsage
	select {
	case l.lock <- struct{}{}:
		defer func() { <-l.lock }()
	case <-ctx.Done():
		return 0, outcome.Ended(ctx)
	}

	if l.limit == 0 {
		limited, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
		defer cancel()
		info, err := read.CurrentInfo(limited, s.JS, s.Stream(Later))
		if err != nil {
			return 0, err
		}
		l.limit = int(info.Config.MaxBytes)
	}
	return l.limit, nil
}
