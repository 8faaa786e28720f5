package delivery

import (
	"errors"
	"time"
)

// A message whose kind no node handles is dead-lettered once it is older than MaxUnhandledAge and the kind has been
// unhandled for UnhandledGrace. The grace lets a service of anonymous nodes restart without losing old messages.
const (
	MaxUnhandledAge = 72 * time.Hour
	UnhandledGrace  = time.Hour
)

// ErrExpired is the reason of the dead letter of a message that has expired.
var ErrExpired = errors.New("no node handles the kind")
