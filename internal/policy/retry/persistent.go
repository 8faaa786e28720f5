package retry

import "time"

// RepeatedAttempts is the number of failed attempts from which on work no longer counts as an ordinary retry.
const RepeatedAttempts = 3

// IsPersistent reports whether a message, a step or an undo has failed often and long enough to need attention. age is the
// time since its first failure.
func IsPersistent(failures int, age time.Duration) bool {
	return failures >= RepeatedAttempts && age >= 45*time.Second || failures >= 5 && age >= 20*time.Second
}
