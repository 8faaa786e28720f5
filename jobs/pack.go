package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/encoding/headers"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/job/packedjob"
	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/wire"
)

// Pack validates and encodes a job like [Start], but returns it instead of starting it. The job does not exist until
// [SendPacked] is called. Like [cluster.Node.Pack], Pack works while NATS is unreachable. Do not pass the result to
// [cluster.Node.SendPacked], which would send it as a plain message without first creating the job.
//
// Pack is the building block of a transactional outbox. For a SQL database, use DB.StartJob of package sqltx, whose
// jobs can also be looked up while they are still in the outbox.
func Pack(
	ctx context.Context, n *cluster.Node, id string, to cluster.Target, m cluster.Message, opts ...cluster.SendOption,
) (cluster.Packed, error) {
	p, err := storeOf(n).packForOutbox(ctx, id, to, m, opts)
	if err != nil {
		return cluster.Packed{}, fmt.Errorf("jobs: pack: %w", outcome.NotDelivered(err))
	}
	return p, nil
}

func (s *store) packForOutbox(
	ctx context.Context, id string, to cluster.Target, m cluster.Message, opts []cluster.SendOption,
) (cluster.Packed, error) {
	req, err := newStartRequest(id, to, m, opts)
	if err != nil {
		return cluster.Packed{}, err
	}
	if req.event.Expected {
		return cluster.Packed{}, outcome.Invalid(errors.New("FailIfExists needs an immediate answer: use it with Start"))
	}
	job, err := s.packJob(ctx, req)
	if err != nil {
		return cluster.Packed{}, err
	}
	head, err := job.encodeHead(s.now())
	if err != nil {
		return cluster.Packed{}, err
	}
	// An earlier release may relay the message as it is, so it must not name an incarnation that has no record.
	message, err := json.Marshal(job.message)
	return cluster.Packed{Subject: job.subject, Data: packedjob.Wrap(wire.JobKey(id), head, message)}, err
}

// packedJob is a job that is ready to be started.
type packedJob struct {
	event   jobrecord.Start // for a series, that of the run
	mode    seriesMode
	subject string
	message jobrecord.Message // without the job's incarnation
}

// packedHead is the part of a packed job that precedes its message. It is stored in users' outbox tables.
type packedHead struct {
	Record json.RawMessage `json:"record"` // the first record, without the input
	Digest string          `json:"digest,omitempty"`
	Mode   seriesMode      `json:"mode,omitempty"`
}

func (s *store) packJob(ctx context.Context, req *startRequest) (*packedJob, error) {
	job := &packedJob{event: req.event, mode: req.mode}
	id, opts := req.event.ID, slices.Clip(req.opts)
	if req.mode != "" {
		if err := headers.CheckStored(nil, id); err != nil { // The suffix of a run would hide a trailing space.
			return nil, outcome.Invalid(err)
		}
		job.event.ID = newRunID(id)
		opts = append(opts, cluster.Header(wire.HeaderJobSeries, string(req.mode)))
	}
	packed, err := s.node.Pack(ctx, req.to, req.message, append(opts, cluster.ID(job.event.ID))...)
	if err != nil {
		return nil, err
	}
	if err := job.setMessage(packed[0]); err != nil {
		return nil, err
	}
	// A pointer holds up to two bodies in base64, and three IDs in which JSON may spend six bytes on one character.
	size, limit := 6*len(id), int(s.node.Conn().MaxPayload()/pointerShare)
	if req.mode == modeCoalesce {
		size += len(job.message.Data)
	}
	if req.mode != "" && limit > 0 && size > limit {
		return nil, fmt.Errorf("%w: with Coalesce or Reusable, the body and the ID count as %d "+
			"bytes, and the limit is %d: send a reference to the data instead", cluster.ErrTooLarge, size, limit)
	}
	return job, nil
}

func (job *packedJob) setMessage(p cluster.Packed) error {
	if err := json.Unmarshal(p.Data, &job.message); err != nil {
		return err
	}
	job.subject = p.Subject
	job.event = withMessage(job.event, job.message)
	return nil
}

func (job *packedJob) encodeHead(now time.Time) ([]byte, error) {
	e := job.event
	e.Input = jobrecord.Input{}
	first, _, err := jobrecord.Apply(record{}, e, now)
	if err != nil {
		return nil, err
	}
	first.Starter = e.Incarnation // An earlier release recognizes the record of a start by this.
	encoded, err := jobrecord.Encode(&first)
	if err != nil {
		return nil, err
	}
	return json.Marshal(packedHead{Record: encoded, Digest: e.Digest, Mode: job.mode})
}

// decodeHead returns a packed job without its message.
func decodeHead(data []byte) (*packedJob, error) {
	var head packedHead
	if err := json.Unmarshal(data, &head); err != nil {
		return nil, err
	}
	first, err := jobrecord.Decode(head.Record)
	if err == nil && first.ID == "" {
		err = errors.New("the job has no ID")
	}
	return &packedJob{mode: head.Mode, event: jobrecord.Start{
		ID:   first.ID,
		Kind: first.Kind,
		// An earlier release packs no incarnation, but another random string.
		Incarnation: cmp.Or(first.Notes.Incarnation, first.Starter),
		Labels:      first.Labels,
		Key:         first.Key,
		Digest:      head.Digest,
		Delay:       max(time.Until(first.Due), 0),
		Created:     first.Created,
		Outbox:      true,
	}}, err
}

func decodePackedJob(p cluster.Packed) (*packedJob, error) {
	var row struct {
		Job json.RawMessage `json:"job"`
	}
	if err := json.Unmarshal(p.Data, &row); err != nil {
		return nil, err
	}
	job, err := decodeHead(row.Job)
	if err != nil {
		return nil, err
	}
	return job, job.setMessage(p)
}

// firstMessage returns the message of the job, as a part of its incarnation.
func (job *packedJob) firstMessage() jobrecord.Message {
	m := job.message
	m.ID = job.event.ID
	m.Header = jobrecord.WithEntry(m.Header, wire.HeaderID, []string{m.ID})
	own := record{Notes: jobrecord.Notes{Incarnation: job.event.Incarnation}}
	own.Stamp(&m)
	return m
}

func (job *packedJob) body() *jobrecord.EncodedBody {
	return &jobrecord.EncodedBody{ContentType: job.message.Header.Get(wire.HeaderContentType), Data: job.message.Data}
}

func (job *packedJob) bodyDigest() string {
	if job.mode != modeCoalesce {
		return digestBytes(nil)
	}
	return digestBytes(job.message.Data)
}
