package simulation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
	"github.com/catga/catga-go/state"
)

// The bank is a state store. An account lists the transactions that have changed it, and a session has the ID of its latest
// renewal. rules_transactions_test.go and rules_expiry_test.go have the rules.

type bankValues = map[string][]string

// bankView is what a reader has seen of the bank.
type bankView struct {
	stamp
	process *process
	values  bankValues
}

type bankHistory struct {
	bankCopies []bankView // after each batch of WatchPrefix
	statements []cluster.Msg[statement]
	finalBank  bankValues
	bankErr    error
}

func usesBank(p program.Program) bool { return p.Does(program.Transact, program.Renew) }

func nameAccounts(letters string) (keys []string) {
	for _, letter := range letters {
		keys = append(keys, program.AccountPrefix+string(letter))
	}
	return keys
}

func openBank(ctx context.Context, p *process) (*state.Store[[]string], error) {
	if bank := p.bank.Load(); bank != nil {
		return bank, nil
	}

	bank, err := state.Open[[]string](ctx, p.node, "bank")
	if err == nil {
		p.bank.Store(bank)
	}
	return bank, err
}

func invokeBank(ctx context.Context, p *process, c *call) error {
	bank, err := openBank(ctx, p)
	if err != nil {
		return err
	}

	messages, err := packSends(ctx, p.node, c)
	if err != nil {
		return err
	}

	isSecondForm := c.Value&program.SecondForm != 0
	switch {
	case c.Do == program.Transact && isSecondForm:
		err = bank.Transact(ctx, func(tx *state.Tx[[]string]) error { return appendToAccounts(tx, c, messages) })
	case c.Do == program.Transact:
		c.values, err = bank.UpdateMany(ctx, nameAccounts(program.Accounts), func(accounts bankValues) error {
			for _, key := range nameAccounts(c.Name) {
				accounts[key] = append(accounts[key], c.ID)
			}
			return nil
		}, state.Send(messages...))
	case c.Do == program.Scan && isSecondForm:
		c.values, err = readBankPage(ctx, bank, state.Query{Prefix: c.Name, Limit: 10, Reverse: p.index%2 != 0})
	case c.Do == program.Scan:
		c.values, err = bank.WithPrefix(ctx, c.Name)
	case c.Do == program.GetSession && isSecondForm:
		err = bank.Transact(ctx, func(tx *state.Tx[[]string]) error {
			session, err := tx.Get(c.Name)
			c.values = bankValues{c.Name: session}
			tx.Set(c.Name, session, state.KeepTTL())
			return err
		})
	case c.Do == program.Renew:
		_, err = bank.Update(ctx, c.Name, func(session *[]string) error {
			c.values = bankValues{c.Name: *session}
			*session = []string{c.ID}
			return nil
		}, state.TTL(c.For.Std()))
	default:
		c.values = bankValues{}
		c.values[c.Name], err = bank.Get(ctx, c.Name)
	}

	if errors.Is(err, state.ErrNotFound) {
		return nil
	}
	return err
}

// appendToAccounts is one run of a transaction. It records the accounts that it has seen, even if the run fails.
func appendToAccounts(tx *state.Tx[[]string], c *call, messages []cluster.Packed) error {
	seen := bankValues{}
	for _, key := range nameAccounts(program.Accounts) {
		account, err := tx.Get(key)
		if err != nil && !errors.Is(err, state.ErrNotFound) {
			return err
		}
		seen[key] = account
	}
	c.runs = append(c.runs, seen)

	c.values = maps.Clone(seen)
	for _, key := range nameAccounts(c.Name) {
		c.values[key] = append(slices.Clone(seen[key]), c.ID)
		tx.Set(key, c.values[key])
	}
	if c.Name != "" {
		tx.Send(messages...)
	}
	return nil
}

// readBankPage panics if the page is out of order.
func readBankPage(ctx context.Context, bank *state.Store[[]string], q state.Query) (bankValues, error) {
	page, err := bank.Range(ctx, q)
	if q.Reverse {
		slices.Reverse(page)
	}

	values := bankValues{}
	for i, e := range page {
		if i > 0 && page[i-1].Key >= e.Key {
			panic(fmt.Sprintf("Range(%+v) has the keys %q and %q in the wrong order", q, page[i-1].Key, e.Key))
		}
		values[e.Key] = e.Value
	}
	return values, err
}

// watchBank keeps a copy of the whole bank on every second process, and of the accounts on the others.
func (w *world) watchBank(ctx context.Context, p *process) {
	bank, err := openBank(ctx, p)
	for ; err != nil; bank, err = openBank(ctx, p) {
		if !wait(ctx.Done(), second) {
			return
		}
	}

	prefix := ""
	if p.index%2 != 0 {
		prefix = program.AccountPrefix
	}

	copied := bankValues{}
	for batch, err := range bank.WatchPrefix(ctx, prefix) {
		if err != nil {
			logf("%s: watches the bank: %v", p.id, err)
			continue
		}
		for _, change := range batch {
			copied[change.Key] = change.Value // It is nil after a deletion.
		}

		w.mu.Lock()
		w.bankCopies = append(w.bankCopies, bankView{w.stampLocked(), p, maps.Clone(copied)})
		w.mu.Unlock()
	}
}

// recordBank reads only the accounts, because a read of the sessions would expire them for the watchers.
func (w *world) recordBank() {
	p := w.findLive(observer)
	if p == nil || !usesBank(w.Program) {
		return
	}
	defer p.enterMachine()()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	scan := &call{Do: program.Scan, Name: program.AccountPrefix}
	err := invokeBank(ctx, p, scan)

	w.mu.Lock()
	defer w.mu.Unlock()
	w.finalBank = scan.values
	w.bankErr = err
}
