// Package topics is the benchmark suite "topics". It measures the latency from sending a message to a topic until its
// followers receive it. The baseline is a plain NATS subscription with a hand-written history.
package topics
