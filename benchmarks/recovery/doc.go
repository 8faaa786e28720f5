// Package recovery measures how soon the clients of three embedded servers hold their locks again after two of the servers
// have stalled, if the servers have little CPU time to spare. It needs Linux.
package recovery
