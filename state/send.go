package state

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/job/packedjob"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/write"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// maxMessages is the limit of one call. Together with maxKeys, it stays below the 1,000 messages of an atomic batch.
const maxMessages = 400

// operationSend marks a row of the outbox.
const operationSend = "SEND"

// Send makes [Store.Update], [Store.UpdateMany] or [Store.Delete] send messages and start jobs if and only if the call stores
// a change. This is the transactional outbox pattern. The messages come from [cluster.Node.Pack] and [jobs.Pack]:
//
//	mail, err := jobs.Pack(ctx, node, "mail."+order, cluster.Any(), MailTicket{order})
//	_, err = shop.UpdateMany(ctx, []string{seat, order}, buy, state.Send(mail))
//
// The messages are stored in the same transaction as the change, so the guarantee also holds after [cluster.ErrUnknown] and
// after a crash. A call that writes nothing, or that [By] has already applied, sends nothing.
//
// Any stored write counts as a change: Update writes even an equal value, so a function that finds the receipt of an earlier
// attempt must return an error, and not nil. [Tx.Send] needs no write.
//
// One of the nodes that have opened the store relays the messages, and the call waits for that, normally a few milliseconds.
// Afterwards, every node can look up, signal and cancel them, and the process can close its node. If relaying takes longer than
// a second, or ctx ends, the call returns nil anyway and the relay continues. If no node that has opened the store is left, the
// messages wait for the next [Open], and "catga status" reports that as outbox_stuck.
//
// Delivery is at least once, with the ID that Pack has assigned, so pack a message anew for each change. Messages with the same
// [cluster.Key], [cluster.Topic] or [cluster.OrderingKey] keep the order of their commits. A repeat never replaces a newer
// delayed message, nor revives one that was canceled. A destination that is full delays only its own messages.
//
// With Send, even a call for one key is a transaction, and has these errors:
//
//   - [cluster.ErrTooLarge]: there are more than 400 messages, or they and the changed values exceed the max_payload of NATS.
//     A packed message takes about 4/3 of its body, plus about 600 bytes.
//   - [cluster.ErrFull]: the store has no space for the messages.
//   - [cluster.ErrDiffers]: the store cannot have transactions (see [Store.Transact]), could discard the messages because it has
//     a MaxAge, or does not allow deleting them.
//   - [cluster.ErrDenied]: the NATS user may not delete the messages of the store, which [cluster.Permissions] allows.
func Send(messages ...cluster.Packed) Option { return Option{messages: new(cloneMessages(messages))} }

func cloneMessages(messages []cluster.Packed) []cluster.Packed {
	clones := make([]cluster.Packed, len(messages))
	for i, m := range messages {
		clones[i] = cluster.Packed{Subject: m.Subject, Data: bytes.Clone(m.Data)}
	}
	return clones
}

// checkMessages refuses the messages that no relay could send. They follow a number of earlier ones in the same call.
func (b *bucket) checkMessages(messages []cluster.Packed, earlier int) error {
	if n := earlier + len(messages); n > maxMessages {
		return fmt.Errorf("%w: the call sends %d messages, and the limit is %d", cluster.ErrTooLarge, n, maxMessages)
	}

	for i, m := range messages {
		if !strings.HasPrefix(m.Subject, b.cluster.Absolute("")) || !json.Valid(m.Data) {
			return outcome.Invalid(fmt.Errorf("message %d of state.Send is not a result of Pack on a node of this cluster", earlier+i))
		}
	}
	return nil
}

// newRows returns a row of the outbox for each message.
//
// A row has an operation, so that no release takes it for a value. It is not that of a tombstone, which `nats kv compact` would
// remove. Its key is never written again, because a crash of NATS can revive a message that was overwritten.
func (b *bucket) newRows(messages []cluster.Packed) []*nats.Msg {
	rows := make([]*nats.Msg, len(messages))
	for i, m := range messages {
		rows[i] = newMessage(b.subject+wire.OutboxRowPrefix+rand.Text(), nil)
		rows[i].Data = fmt.Appendf(nil, "%s\n%s", m.Subject, m.Data)
		rows[i].Header.Set(read.HeaderOperation, operationSend)
		write.IfRevision(0)(rows[i].Header)
	}
	return rows
}

// parseRow is the inverse of newRows. Sending a corrupt row fails.
func parseRow(m read.Message, store string) *packedjob.Row {
	subject, data, _ := bytes.Cut(m.Data, []byte("\n"))
	identity := wire.Row{Outbox: wire.OutboxName(store), ID: int64(m.Seq), Time: m.Time}
	return &packedjob.Row{Row: identity, Subject: string(subject), Data: data}
}
