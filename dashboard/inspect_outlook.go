package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/capacity"
	"github.com/catga/catga-go/internal/job/jobrecord"
	"github.com/catga/catga-go/internal/storage/backupstatus"
	"github.com/catga/catga-go/internal/storage/jobspace"
	"github.com/catga/catga-go/internal/wire"
)

// outlookInterval is how often the servers and the sizes of the streams are sampled.
const outlookInterval = 10 * time.Second

// minJobRetention is the effective retention of finished jobs below which a full bucket is a finding, as in alerts.yml.
const minJobRetention = time.Hour

// outlook is where the storage of the cluster is heading.
type outlook struct {
	at          time.Time
	retention   jobspace.Retention
	replication capacity.Replication
	divergent   []capacity.Divergence
	backups     backupstatus.Status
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
		// Read has a short timeout of its own. A sample that ctx had cut short would look healthy.
		i.outlook = i.outlook.next(i.capacity().Read(context.WithoutCancel(ctx)), now)
	}
	for _, s := range i.outlook.filling {
		i.trackCondition("full soon "+s.NATSName, true, now)
	}
	for _, d := range i.outlook.divergent {
		i.trackCondition(nameDivergence(d), true, now)
	}
	i.trackCondition("unavailable", len(i.outlook.unavailable) > 0, now)
	i.trackCondition("short retention", i.outlook.retention.Shortened && i.outlook.retention.Effective < minJobRetention, now)
	e.outlook = i.outlook
}

func (o outlook) next(r capacity.Report, now time.Time) outlook {
	next := outlook{at: now, retention: r.JobRetention, replication: r.Replication, trends: map[string]*capacity.Trend{}}
	maps.Copy(next.trends, o.trends) // A stream that cannot be read for a moment keeps its history.
	next.divergent = r.Divergent
	next.backups = *cmp.Or(r.Backups, &o.backups)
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

// retentionFindings reports a bucket of jobs that is much too small for the default retention.
func retentionFindings(s *State) []Finding {
	since := s.evidence.since("short retention")
	if since.IsZero() {
		return nil
	}
	c := describeJobRetention(s)
	return []Finding{{
		Level: "warn", Code: c.Code, Title: "Finished jobs are removed early", Since: since, Lasts: true,
		Detail: c.Found + " " + c.Why, fix: c.Fix,
	}}
}

// describeJobRetention returns a hint if the bucket of jobs is too small for the default retention.
func describeJobRetention(s *State) Check {
	retention, bucket := s.evidence.storage().retention, s.evidence.stream(wire.Jobs)
	if retention.Effective <= 0 {
		return Check{}
	}
	c := Check{Code: "job_retention", Found: "finished jobs are kept for " + formatDuration(retention.Effective)}
	if !retention.Shortened {
		return c
	}
	c.Found = fmt.Sprintf("The effective retention of finished jobs is %s instead of 24 hours, because %s is nearly full.",
		formatDuration(retention.Effective), wire.Cluster(s.Cluster).Stream(wire.Jobs))
	c.Why = "The result of an older job is gone, and starting its ID again runs it again."
	if usable := bucket.usableBytes(wire.Jobs); usable > 0 {
		needed := float64(usable) * float64(jobrecord.FinalRetention) / float64(retention.Effective)
		c.Fix = fmt.Sprintf("# At the current rate, 24 hours need about %.1f GiB. This doubles the limit:\n%s",
			needed/(1<<30), suggestDoubling(wire.Jobs.ShortName(), bucket.Config.MaxBytes))
	}
	return c
}
