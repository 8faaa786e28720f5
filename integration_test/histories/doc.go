// Package histories checks with Porcupine that package state is strictly serializable. Real processes call Transact,
// UpdateMany, Get, Update, Delete, WithPrefix and Range while servers and clients are killed, paused and cut off:
//
//	GOWORK=off go -C integration_test/histories test                     # each fault once
//	GOWORK=off go -C integration_test/histories test -seed 7 -passes 10  # a longer search
//
// The seed fixes the operations and the faults, but not their timing. With -artifacts, a failure keeps a diagram of its history.
// The package is a separate module, so that users do not download Porcupine.
package histories
