// Package membership is the benchmark suite "membership". It measures how quickly the members of a cluster converge
// after a change, for Catga and for hashicorp/memberlist, in the same run and under the same faults.
//
// The observing members share one process, and each has its own connection. A member that is killed or suspended has
// its own process, so SIGKILL and SIGSTOP are real. Every time is measured from the cause until the last observer shows
// the effect in its view.
//
// The cases of package presence run beside the leases and watches of etcd.
package membership
