package provision

import (
	"context"
	"encoding/json"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// The leader of a stream usually confirms an update before a follower has refused it, and NATS delivers only one reply to a
// request. The refusal still appears in the audit trail of the account. The generated permissions omit that subject, because it
// shows the requests of all users.

const (
	auditSubject = "$JS.EVENT.ADVISORY.API"
	// refusalWait is how long a refusal may follow the leader's reply. NATS never reports that a follower has accepted an update.
	refusalWait = 500 * time.Millisecond
)

// requestAuditedUpdate is like requestUpdate. After a success, it waits for the refusal of a replica, even if ctx is done.
func requestAuditedUpdate(ctx context.Context, js jetstream.JetStream, c jetstream.StreamConfig) (updateReply, error) {
	trail, err := js.Conn().SubscribeSync(auditSubject)
	if err != nil {
		return updateReply{}, err
	}
	defer func() { _ = trail.Unsubscribe() }() // It fails only if the connection is closed.

	reply, err := requestUpdate(ctx, js, c)
	if err != nil {
		return reply, err
	}

	for end := time.Now().Add(refusalWait); time.Now().Before(end); {
		m, silence := trail.NextMsg(time.Until(end))
		if silence != nil {
			break
		}
		if refusal, ok := parseRefusal(m.Data, c.Name); ok {
			return refusal, refusal.Error
		}
	}
	return reply, nil
}

// parseRefusal returns false unless an entry of the audit trail says that a replica has refused an update of a stream.
func parseRefusal(data []byte, stream string) (reply updateReply, ok bool) {
	var entry struct {
		Subject  string `json:"subject"`
		Response string `json:"response"`
	}
	if json.Unmarshal(data, &entry) != nil || entry.Subject != "$JS.API.STREAM.UPDATE."+stream {
		return reply, false
	}

	err := json.Unmarshal([]byte(entry.Response), &reply)
	return reply, err == nil && reply.Type == replicaRefusalType && reply.Error != nil
}
