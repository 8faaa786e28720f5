package testbed

import (
	"bytes"
	"encoding/json"
	"time"
)

// An atomic batch takes a single server as long as syncsPerBatch writes, and a little longer for each message.
const syncsPerBatch, messagesPerSync = 20, 10

// SetSyncTime delays the acks of the process's writes, as if each stream needed d to sync one write after another. Other
// frames overtake them.
func (l *Link) SetSyncTime(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.syncTime = d
}

// reserveDisk returns how long a frame from the server waits for the disk, which is 0 unless it is the ack of a write.
func (l *Link) reserveDisk(f frame) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.syncTime == 0 || !bytes.HasPrefix(f.Payload, []byte(`{"stream":`)) {
		return 0
	}
	var ack struct {
		Stream    string
		Seq       uint64
		Count     int // of a batch
		Duplicate bool
	}
	if json.Unmarshal(f.Payload, &ack) != nil || ack.Seq == 0 || ack.Duplicate {
		return 0
	}
	syncs := 1
	if ack.Count > 0 {
		syncs = syncsPerBatch + ack.Count/messagesPerSync
	}
	wait := max(time.Until(l.syncedAt[ack.Stream]), 0) + time.Duration(syncs)*l.syncTime
	l.syncedAt[ack.Stream] = time.Now().Add(wait)
	return wait
}
