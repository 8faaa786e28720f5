// Package members is the routing layer's view of the cluster: the state of each member, the kinds that it handles, and
// the rules for selecting one. It does no I/O. All routing packages share the same immutable [View].
//
//   - Which nodes handle a kind, and what is the state of an incarnation? view.go.
//   - Which node receives a message, and which node owns a cluster-wide task? pick.go.
package members
