// Package testbed runs a NATS server inside the process, behind a simulated network that injects faults. Package
// clustertest, the simulator and the conformance tests are built on it. It works in real time and in a testing/synctest
// bubble, and returns errors instead of failing a test.
//
//	server, err := testbed.Start(ctx, testbed.Config{})
//	link := server.NewLink("shop-1")
//	nc, err := cluster.Dial(ctx, "", nats.InProcessServer(link))
//
// # Where things are
//
// server.go starts and restarts the server, and space.go fills its streams and its account. link.go is the network path
// of one process, with the faults that last for a while. connection.go forwards the frames that frame.go parses, and
// disk.go delays the acks among them. trap.go has the faults that strike at one particular publish, and writes.go selects
// those publishes.
//
// cluster.go runs several servers for the simulator. peer.go starts and stops one of them, peerfaults.go has its other
// faults, and route.go connects it to the others.
package testbed
