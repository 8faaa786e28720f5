package wire

import "strconv"

// BallastKeys matches the keys of the ballast in [Locks], and no lock, because the key of a lock has several tokens.
const BallastKeys = "*"

// BallastKey returns the key in [Locks] of part n of the ballast.
func BallastKey(n int) string { return "ballast-" + strconv.Itoa(n) }

// ElectionKey is the key in [Locks] that a node writes to depose a leader of that bucket whose disk hangs. Nobody reads it.
const ElectionKey = "election"
