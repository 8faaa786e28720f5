// Package topologies runs the same test in each way in which a production NATS can be reached: through leaf nodes, gateways,
// a load balancer, WebSocket, TLS, TLS first and an auth callout. docs/reference/nats.md has the same table.
//
//	go test -tags long ./integration_test/topologies
package topologies
