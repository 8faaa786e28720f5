// Package failover measures how soon three copies of a service replace their leader after it is killed, and handle the
// message that it was working on. Each case is one way to run the NATS servers, except for the case that measures etcd
// for comparison.
package failover
