package main

const (
	transactionFeatures = "only,send,any,nodes,latency,transactions"
	expiryFeatures      = "only,send,any,ttl"
)

var transactionBugs = []bug{
	{
		name: "batch-drops-writes", feature: "transactions", features: transactionFeatures,
		under: "state", function: "transaction.buildBatch",
		old: "return slices.Concat(tx.rows, writes, conditions)", new: "if $on { writes = writes[:1] }; $0",
	},
	{
		name: "read-key-is-no-condition", feature: "transactions", features: transactionFeatures,
		under: "state", function: "transaction.buildBatch",
		old: "for i, m := range tx.writes {", new: "$0 if $on && m == nil { continue };",
	},
	{
		name: "reads-of-two-moments", feature: "transactions", features: transactionFeatures,
		under: "state", function: "attempt.confirmReads",
		new: "if $on { return applied, nil }",
	},
	{
		name: "index-misses-changes", feature: "transactions", features: transactionFeatures,
		under: "state", function: "keyIndex.record",
		new: "if $on && m.Seq != 0 { return nil }",
	},
	{
		name: "kept-value-is-permanent", feature: "expiry", features: expiryFeatures,
		under: "state", function: "lifetime.after",
		new: "if $on && l.kind == lifetimeKept { return lifetime{kind: lifetimeUntil}, nil }",
	},
	{
		name: "scan-ends-early", feature: "transactions", features: transactionFeatures,
		under: "state", function: "bucket.scanPrefix",
		old: "collect := func(m read.Message) {", new: "$0 if $on && len(latest) == 3 { return };",
	},
	{
		name: "watcher-splits-batch", feature: "transactions", features: transactionFeatures,
		under: "state", function: "Store.WatchPrefix",
		old: "isFirst = false", new: "$0; if $on && len(batch) > 1 && !yield(batch[:1], nil) { return nil, errStopped }",
	},
	{
		name: "get-ignores-expiry", feature: "expiry", features: expiryFeatures,
		under: "state", function: "bucket.readLive",
		new: "if $on { return b.readKey(ctx, key) }",
	},
	{
		name: "lifetime-halved", feature: "expiry", features: expiryFeatures,
		under: "internal/policy/expiry", function: "addLifetime",
		old: "return m.Time.Add(lifetime)", new: "if $on && header == wire.HeaderLifetime { lifetime /= 2 }; $0",
	},
	{
		name: "watcher-ignores-expiry", feature: "expiry", features: expiryFeatures,
		under: "state", function: "watcher.poll",
		new: "if $on { return nil }",
	},
}
