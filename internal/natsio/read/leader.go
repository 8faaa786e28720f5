package read

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
)

// askLeader reads one message from the server that believes that it leads the stream.
func (r reader) askLeader(ctx context.Context, q Query) (m Message, ok bool, err error) {
	if MayCrossLeafNode(r.nc) {
		return r.getAcrossLeafNode(ctx, q)
	}
	return r.requestMessage(ctx, q)
}

func (r reader) requestMessage(ctx context.Context, q Query) (m Message, ok bool, err error) {
	err = ConfirmMissing(ctx, r.nc, r.stream, func() error {
		return r.abortIfCreating(ctx, func(ctx context.Context) (err error) {
			m, ok, err = r.requestMessageOnce(ctx, q)
			return err
		})
	})
	if err == nil {
		natsio.RecordReply(ctx)
	}
	return m, ok, err
}

// abortIfCreating calls request, which only the leader answers. It returns errNotApplied if the request has fallen into the
// first election of a new stream, during which no server responds.
func (r reader) abortIfCreating(ctx context.Context, request func(context.Context) error) error {
	if r.facts().hasHadLeader || IsSingleServer(r.nc) {
		return request(ctx)
	}
	asked := time.Now()
	err := r.explainSilence(ctx, request, func(ctx context.Context) error {
		var info jetstream.StreamInfo
		waited := time.Since(asked)
		if natsio.RequestAPI(ctx, r.nc, r.infoSubject(), nil, &info) == nil && wasInFirstElection(&info, waited) {
			return fmt.Errorf("stream %s: %w", r.stream, errNotApplied)
		}
		return nil
	})
	if err == nil {
		r.updateFacts(func(o *streamFacts) { o.hasHadLeader = true })
	}
	return err
}

// wasInFirstElection reports whether a stream is new, and had no leader some time before it was described.
func wasInFirstElection(info *jetstream.StreamInfo, ago time.Duration) bool {
	if info.Cluster == nil || info.TimeStamp.Sub(info.Created).Abs() > natsio.RequestTimeout {
		return false
	}
	// The margin allows for a leader that has won, but is not serving yet.
	return info.Cluster.LeaderSince == nil || info.TimeStamp.Sub(*info.Cluster.LeaderSince) < ago+lookupDelay
}

func (r reader) requestMessageOnce(ctx context.Context, q Query) (m Message, ok bool, err error) {
	request, _ := json.Marshal(q) // A Query always encodes.
	subject := "$JS.API.STREAM.MSG.GET." + r.stream
	var reply *nats.Msg
	err = repeatIfLost(ctx, r.nc, r.infoSubject(), func(ctx context.Context) (err error) {
		reply, err = r.nc.RequestWithContext(ctx, subject, request)
		return err
	})
	if err != nil {
		return m, false, access.ExplainTimeout(r.nc, err, subject)
	}
	var body struct {
		Error   *jetstream.APIError
		Message struct {
			Subject    string
			Seq        uint64
			Time       time.Time
			Hdrs, Data []byte
		}
	}
	err = json.Unmarshal(reply.Data, &body)
	switch is := body.Message; {
	case err != nil:
		return m, false, err
	case body.Error != nil && body.Error.ErrorCode == jetstream.JSErrCodeMessageNotFound:
		return m, false, nil
	case body.Error != nil:
		return m, false, body.Error
	default:
		header, _ := nats.DecodeHeadersMsg(is.Hdrs) // An error means that there are no headers.
		return Message{Subject: is.Subject, Seq: is.Seq, Time: is.Time, Header: header, Data: is.Data}, true, nil
	}
}
