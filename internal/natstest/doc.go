// Package natstest gives tests real NATS servers: in the process with fake time (Memory, Bubble), as
// processes that can be killed and suspended (Start, StartCluster), and behind a proxy that breaks
// connections (NewProxy). Only tests import it.
//
// # Source files
//
//   - natstest.go has the leak check, the servers in memory and fake time.
//   - process.go runs servers as processes, leaf.go as a hub with a leaf node, and partition.go as a cluster that can be
//     partitioned. ports.go finds addresses for them, and stream.go creates streams on them.
//   - child.go controls a child process, and program.go lets the test binary play its role.
//   - proxy.go has the proxy, and dns.go a name server.
//   - releases.go tells a failover from a redelivery at the ack deadline.
//   - transcript.go compares what a test has observed with the expected lines.
//   - The signal files suspend and resume processes, and end them with the test.
//   - tier.go decides what the quick tier, a plain go test, leaves to the gate. scenario.go marks the tests that depend on
//     real time or chance, and long.go the slow ones, which only -long runs.
//   - failure.go marks the only failures that CI reruns: those of the setup and of wall-clock bounds.
package natstest
