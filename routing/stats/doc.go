// Package stats declares what operators read: the overview of a cluster, the statistics of handlers, queued messages and
// dead letters. The engines of package routing fill these types, and package cluster returns them under the same names.
// Programs need not import it.
//
// Names such as Node.Overview in its documentation are those of package cluster.
package stats
