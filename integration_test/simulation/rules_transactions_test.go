package simulation

import (
	"errors"
	"slices"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/integration_test/simulation/internal/program"
)

var transactionRules = []rule{
	{
		"transaction-lost", stateSource,
		"A transaction stores all its changes once, or none: all if it returns nil, and none after an error other than ErrUnknown.",
		(*checker).checkTransactions,
	},
	{
		"transaction-skewed", stateSource,
		"Transactions are strictly serializable, and a key that one only reads is a condition. A page is as current as they are.",
		(*checker).checkSerialOrder,
	},
	{
		"torn-read", stateSource,
		"No reader sees half a transaction, nor does any run of a transaction's function.",
		(*checker).checkTornReads,
	},
	{
		"copy-differs", stateSource,
		"After each batch, a copy from WatchPrefix equals the store at some moment, and it catches up.",
		(*checker).checkBankCopies,
	},
}

// countChanges returns how often the accounts list a transaction.
func countChanges(accounts bankValues, c *call) (n int) {
	for _, key := range nameAccounts(c.Name) {
		for _, id := range accounts[key] {
			if id == c.ID {
				n++
			}
		}
	}
	return n
}

// leadsTo reports whether further transactions can turn one state of the accounts into another.
func leadsTo(earlier, later bankValues) bool {
	return !slices.ContainsFunc(nameAccounts(program.Accounts), func(key string) bool { return !isPrefix(earlier[key], later[key]) })
}

// findTorn returns a transaction of which the accounts have only a part, or nil.
func (k *checker) findTorn(accounts bankValues) *call {
	for _, c := range k.findCalls(is(program.Transact)) {
		if n := countChanges(accounts, c); n > 0 && n < len(c.Name) {
			return c
		}
	}
	return nil
}

func (k *checker) checkTransactions() {
	if torn := k.findTorn(k.finalBank); torn != nil {
		k.failAs("-half", "%s returned %v at %v, and only a part of it is in %v", torn.ID, torn.err, torn.end, k.finalBank)
	}

	for _, c := range k.findCalls(is(program.Transact)) {
		n := countChanges(k.finalBank, c)
		isRefused := c.hasReturned() && c.err != nil && !errors.Is(c.err, cluster.ErrUnknown)
		isLost := c.isOK() && n < len(c.Name)
		isUnwanted := isRefused && n > 0
		if k.finds(isLost || isUnwanted || n > len(c.Name)) {
			k.fail("%s of %q returned %v at %v, and has made %d changes (reading them: %v)", c.ID, c.Name, c.err, c.end, n, k.bankErr)
		}
	}
}

// checkSerialOrder relies on each call returning all accounts. Their results must form one chain that respects real time.
func (k *checker) checkSerialOrder() {
	calls := k.findAccepted(is(program.Transact, program.Scan))
	for i, c := range calls {
		if k.finds(!leadsTo(c.values, k.finalBank)) {
			k.fail("%s sees %v at %v, but in the end there is %v", c.ID, c.values, c.end, k.finalBank)
		}

		for _, other := range calls[:i] {
			mayComeFirst := c.begin.before(other.end) && leadsTo(c.values, other.values)
			if !mayComeFirst && !leadsTo(other.values, c.values) {
				k.fail("%s returns %v at %v, and %s returns %v at %v", other.ID, other.values, other.end, c.ID, c.values, c.end)
			}
		}
	}
}

func (k *checker) checkTornReads() {
	for _, c := range k.findCalls(is(program.Transact)) {
		for _, seen := range c.runs {
			if torn := k.findTorn(seen); k.finds(torn != nil) {
				k.failAs("-in-run", "a run of %s sees a part of %s: %v", c.ID, torn.ID, seen)
			}
		}
	}

	for _, c := range k.findAccepted(is(program.Transact, program.Scan)) {
		if torn := k.findTorn(c.values); k.finds(torn != nil) {
			k.fail("%s sees a part of %s at %v: %v", c.ID, torn.ID, c.end, c.values)
		}
	}
}

func (k *checker) checkBankCopies() {
	transactions := k.findAccepted(is(program.Transact))
	for _, v := range k.bankCopies {
		contradicts := func(c *call) bool { return !leadsTo(c.values, v.values) && !leadsTo(v.values, c.values) }
		if k.finds(k.findTorn(v.values) != nil || !leadsTo(v.values, k.finalBank) || slices.ContainsFunc(transactions, contradicts)) {
			k.fail("the copy of %s has %v at %v, which the store never had", v.process.id, v.values, v.stamp)
		}
	}

	for _, p := range k.lives {
		if !usesBank(k.Program) || p.index == twinIndex || !p.isUp(k.coreRead-stall, k.coreRead-1) {
			continue
		}
		if got := k.findBankCopy(p, forever); k.finds(got == nil || !leadsTo(k.finalBank, got)) {
			k.failAs("-at-rest", "the copy of %s has %v instead of %v", p.id, got, k.finalBank)
		}
	}
}

// findBankCopy returns the copy that a process had at a time, or nil before its first batch.
func (k *checker) findBankCopy(p *process, at duration) bankValues {
	for _, v := range slices.Backward(k.bankCopies) {
		if v.process == p && v.at <= at {
			return v.values
		}
	}
	return nil
}
