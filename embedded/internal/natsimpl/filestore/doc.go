// Package filestore checks the files of a stopped nats-server. Its own recovery truncates a block at the first bad
// checksum and takes missing records for deleted messages, so damage must be found before it opens the store.
//
// The check has two sources of evidence. The ledger, which this package writes, needs no knowledge of any format. The
// checksums that nats-server writes have a private format, and are read only with the version that was reviewed.
package filestore

// check.go holds the check and its result, and ledger.go the ledger. record.go, block.go, keys.go, consumer.go and
// raft.go read the formats of nats-server. aside.go and salvage.go change a damaged store.
