// Package natsio classifies the errors of JetStream requests, and retries them during restarts and elections. With the
// packages below it, it provides the operations that nats.go lacks or does not perform reliably enough. None of them
// knows about handlers or jobs.
package natsio
