package dashboard

import (
	"cmp"
	"context"
	"maps"
	"time"

	"github.com/catga/catga-go/internal/capacity"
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
	if r := &e.outlook.replication; len(e.overview.Unreachable) > 0 {
		// The leaders move to a server that reaches both ends of a broken route, and from there all replicas look healthy.
		r.Tolerates = max(r.Tolerates-1, 0)
	}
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
