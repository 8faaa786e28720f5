package wire

// BlockedName returns the name under which a message waits in the family [Delayed] while its destination is full. The
// common prefix lets monitoring find such messages: the name ">" matches them all.
func BlockedName(name string) string { return "blocked." + name }
