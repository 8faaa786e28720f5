package wire

// BarrierKey is the key in the jobs bucket and in state buckets to which a tombstone is written in order to confirm a
// read with the quorum. It cannot collide with the key of a job or a value, because [Escape] never produces it.
//
// In a stream without replicas, the message that commits a transaction has this key too, but is not stored.
const BarrierKey = "=quorum"
