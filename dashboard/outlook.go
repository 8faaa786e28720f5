package dashboard

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/capacity"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/storage/jobspace"
	"github.com/catga/catga-go/internal/wire"
)

// outlookInterval is how often the sizes of the streams are sampled for their trends.
const outlookInterval = 10 * time.Second

// outlook is where the storage of the cluster is heading.
type outlook struct {
	at          time.Time
	retention   jobspace.Retention
	filling     []fillingStream            // replaced and never modified
	unavailable []string                   // the names of streams; likewise
	trends      map[string]*capacity.Trend // by stream; for the Inspector only
}

// fillingStream is a stream that will be full soon.
type fillingStream struct {
	capacity.Stream
	left time.Duration
}

// refreshOutlook samples the streams if that is due, and adds the result to e.
func (i *Inspector) refreshOutlook(ctx context.Context, now time.Time, e *evidence) {
	if now.Sub(i.outlook.at) >= outlookInterval {
		i.outlook = i.outlook.next(i.capacity().Read(ctx), now)
	}
	for _, s := range i.outlook.filling {
		i.trackCondition("full soon "+s.NATSName, true, now)
	}
	i.trackCondition("unavailable", len(i.outlook.unavailable) > 0, now)
	e.outlook = i.outlook
}

func (o outlook) next(r capacity.Report, now time.Time) outlook {
	next := outlook{at: now, retention: r.JobRetention, trends: map[string]*capacity.Trend{}}
	maps.Copy(next.trends, o.trends) // A stream that cannot be read for a moment keeps its history.
	for _, s := range r.Streams {
		if next.trends[s.Name] == nil {
			next.trends[s.Name] = &capacity.Trend{}
		}
		if left, soon := next.trends[s.Name].Add(s, now); soon && !next.isSelfLimiting(s.NATSName) {
			next.filling = append(next.filling, fillingStream{s, left})
		}
	}
	for _, s := range r.Unavailable {
		next.unavailable = append(next.unavailable, s.NATSName)
	}
	return next
}

// isSelfLimiting reports whether a stream is the bucket of jobs and stays nearly full by removing finished ones.
func (o outlook) isSelfLimiting(name string) bool {
	_, l, _ := wire.ParseStream(name)
	return l.Stream == wire.Jobs && o.retention.Shortened
}

// outageFindings reports what makes NATS refuse writes although it is reachable and the streams have space.
func outageFindings(s *State) (out []Finding) {
	if names := s.evidence.storage().unavailable; len(names) > 0 {
		verb := " is"
		if len(names) > 1 {
			verb = " are"
		}
		out = append(out, Finding{
			Level: "bad", Code: "stream_unavailable", Since: s.evidence.since("unavailable"), Lasts: true,
			Title: joinWithAnd(truncateList(names, 3, "other stream")) + verb + " unavailable",
			Detail: "A stream can be neither read nor written if it was deleted, or unless more than half of its replicas are up. " +
				"The work that needs it waits.",
			fix: "# Start the NATS servers that have its replicas:\nnats stream report",
		})
	}
	if since := s.evidence.all().StorageFullSince; !since.IsZero() {
		out = append(out, Finding{
			Level: "bad", Code: "storage_full", Title: "NATS is out of storage", Since: since.UTC(), Lasts: true,
			Detail: "The account or the server has reached its limit, possibly through streams of other applications. " +
				"Sends fail, and retries and the results of jobs wait.",
			fix: "# Shrink the largest stream, or raise the limit of the account or the server's max_file_store:\n" +
				"nats account info\nnats stream report",
		})
	}
	return out
}

// forecastFindings reports the streams that will be full soon, unless they are full already.
func forecastFindings(s *State) (out []Finding) {
	for _, f := range s.evidence.storage().filling {
		if slices.ContainsFunc(s.FullStreams, func(full FullStream) bool { return full.Name == f.NATSName }) {
			continue
		}
		effect := "A full stream rejects new messages."
		if f.Name == wire.Jobs.ShortName() {
			effect = "Shortly before that, the oldest finished jobs are removed early. If none can be removed, new jobs are rejected."
		}
		out = append(out, Finding{
			Level: "warn", Code: "stream_full_soon", Since: s.evidence.since("full soon " + f.NATSName), Lasts: true,
			Title:  f.NATSName + " will be full in about " + formatDuration(max(f.left.Round(time.Minute), time.Minute)),
			Detail: fmt.Sprintf("It uses %d %% of its capacity, and keeps growing. %s", 100*f.Bytes/f.Usable, effect),
			fix:    suggestDoubling(f.NATSName, f.MaxBytes),
		})
	}
	return out
}

// checkJobRetention warns if the bucket of jobs is too small for the default retention. That is not a finding, because
// no work is held up.
func (c *Check) checkJobRetention(r capacity.Report) {
	retention := r.JobRetention
	c.Code, c.Found = "job_retention", "finished jobs are kept for "+formatDuration(retention.Effective)
	at := slices.IndexFunc(r.Streams, func(s capacity.Stream) bool { return s.Name == wire.Jobs.ShortName() })
	if !retention.Shortened || at < 0 {
		return
	}
	bucket := r.Streams[at]
	needed := float64(bucket.Usable) * float64(jobrecord.FinalRetention) / float64(retention.Effective)
	c.Level = "warn"
	c.Found = fmt.Sprintf("The effective retention of finished jobs is %s instead of 24 hours, because %s is nearly full.",
		formatDuration(retention.Effective), bucket.NATSName)
	c.Why = "The result of an older job is gone, and starting its ID again runs it again."
	c.Fix = fmt.Sprintf("# At the current rate, 24 hours need about %.1f GiB. This doubles the limit:\n%s",
		needed/(1<<30), suggestDoubling(bucket.Name, bucket.MaxBytes))
}
