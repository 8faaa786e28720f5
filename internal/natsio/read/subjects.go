package read

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/replicas"
)

// The leader lists the subjects that match a filter in their order, from an offset on. The client cannot choose the size of a
// reply, which is a single message.

const (
	subjectsPerReply = 100_000
	// pastLastSubject is the offset that asks only for the number of subjects.
	pastLastSubject = math.MaxInt32
	// maxListingBytes is half of what a server buffers for a connection before it drops it as a slow consumer.
	maxListingBytes = 32 << 20
	// maxSubjectBytes is a bound for the subjects that Catga writes.
	maxSubjectBytes = 1200
	// subjectSample is how many subjects MeasureSubjects reads, and by how many the replies of ListSubjects overlap.
	subjectSample = 500

	// The timeout of a reply allows for a link of this many bytes per second, and for the server's sorting.
	slowLinkRate   = 400 << 10
	sortPerSubject = 5 * time.Microsecond
)

// CountSubjects is like CurrentInfo, and also returns the number of subjects that match a filter. Info would download their
// names, so this asks for a page of names beyond the last one.
func CountSubjects(ctx context.Context, nc *nats.Conn, stream, filter string) (*jetstream.StreamInfo, int, error) {
	return readerOf(nc, stream).readSubjects(ctx, filter, pastLastSubject)
}

// ListingSize estimates the subjects that match a filter. The figures can be far too high if they are small.
type ListingSize struct {
	Count, Bytes int
	// IsListable means that the replies of [ListSubjects] endanger neither the connection nor a leaf node.
	IsListable bool
}

// MeasureSubjects returns the size of a listing, given the state of its stream. It makes no request for a small stream.
func MeasureSubjects(ctx context.Context, nc *nats.Conn, info *jetstream.StreamInfo, filter string) (ListingSize, error) {
	r := readerOf(nc, info.Config.Name)
	limit := maxListingBytes
	if MayCrossLeafNode(nc) {
		limit = int(nc.MaxPayload()) / 2
	}

	size := ListingSize{Count: int(info.State.NumSubjects), Bytes: int(min(info.State.Bytes, math.MaxInt32))}
	if size.Bytes > limit && filter != ">" {
		_, count, err := r.retrySubjects(ctx, filter, pastLastSubject, size.timeToSort())
		if err != nil {
			return size, err
		}
		size.Count = count
	}

	if size.Count <= size.Bytes/maxSubjectBytes {
		size.Bytes = size.Count * maxSubjectBytes
	}
	if size.Bytes > limit {
		sampled := min(subjectSample, limit/maxSubjectBytes)
		sample, _, err := r.retrySubjects(ctx, filter, max(size.Count-sampled, 0), size.timeToSort())
		if err != nil {
			return size, err
		}

		bytes := 0
		for subject := range sample {
			bytes += len(subject)
		}
		size.Bytes = size.Count * (bytes / max(len(sample), 1))
	}

	size.IsListable = size.replyBytes() <= limit
	return size, nil
}

func (s ListingSize) replyBytes() int {
	return s.Bytes / max(s.Count, 1) * min(s.Count, subjectsPerReply)
}

func (s ListingSize) timeToSort() time.Duration { return time.Duration(s.Count) * sortPerSubject }

// ListSubjects calls visit, possibly more than once, for each subject that matches a filter and has a message throughout the call.
func ListSubjects(ctx context.Context, nc *nats.Conn, stream, filter string, size ListingSize, visit func(subject string) error) error {
	r := readerOf(nc, stream)
	allowance := size.timeToSort() + time.Duration(size.replyBytes())*time.Second/slowLinkRate

	reached := "" // All subjects up to this one have been visited.
	for offset, overlap := 0, subjectSample; ; {
		subjects, total, err := r.retrySubjects(ctx, filter, offset, allowance)
		if err != nil {
			return err
		}

		last, overlaps := reached, offset == 0
		for subject := range subjects {
			last = max(last, subject)
			overlaps = overlaps || subject <= reached
			if err := visit(subject); err != nil {
				return err
			}
		}

		switch {
		case !overlaps: // Earlier subjects were removed, so others have slipped before the offset.
			overlap *= 4
			offset = max(offset-overlap, 0)
		case offset+len(subjects) >= total:
			return nil
		default:
			reached = last
			offset += len(subjects) - subjectSample
		}
	}
}

// retrySubjects is readSubjects with retries. An attempt gets an allowance on top of the usual timeout.
func (r reader) retrySubjects(
	ctx context.Context, filter string, offset int, allowance time.Duration,
) (subjects map[string]uint64, total int, err error) {
	const attempts = 5
	timeout := natsio.RequestTimeout + allowance
	ctx, cancel := context.WithTimeout(ctx, attempts*natsio.RequestTimeout+allowance)
	defer cancel()

	err = natsio.Retry(ctx, r.nc, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()

		info, n, err := r.readSubjects(ctx, filter, offset)
		if err == nil {
			subjects, total = info.State.Subjects, n
		}
		return err
	}, natsio.ManyRequests())
	return subjects, total, err
}

// readSubjects is like CurrentInfo with the matching subjects from an offset on. It also returns the number of all matches.
func (r reader) readSubjects(ctx context.Context, filter string, offset int) (info *jetstream.StreamInfo, total int, err error) {
	info, err = r.awaitReport(ctx, func() (info *jetstream.StreamInfo, err error) {
		asked := time.Now()
		info, total, err = r.requestSubjects(ctx, filter, offset)
		if err == nil && !replicas.OfStream(info).FromLeader {
			r.searchFrozen(ctx, time.Since(asked))
		}
		return info, err
	})
	return info, total, err
}

// requestSubjects is readSubjects without the confirmation.
func (r reader) requestSubjects(ctx context.Context, filter string, offset int) (*jetstream.StreamInfo, int, error) {
	var reply struct {
		jetstream.StreamInfo
		Total int `json:"total"`
	}
	request := fmt.Appendf(nil, `{"subjects_filter":%q,"offset":%d}`, filter, offset)
	err := r.requestDescription(ctx, func(ctx context.Context) error {
		return natsio.RequestAPI(ctx, r.nc, r.infoSubject(), request, &reply)
	})
	return &reply.StreamInfo, reply.Total, err
}
