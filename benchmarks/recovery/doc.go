// Package recovery measures how soon a large cluster works again after two of its three servers have stalled, or one has been
// killed, and what its idle nodes cost. It needs Linux.
package recovery
