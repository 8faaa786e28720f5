package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/embedded/internal/monitor"
	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
	"github.com/catga/catga-go/internal/natsio/provision"
	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/natsio/replicas"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// StallTimeout is how long the replicas may make no progress. It allows for several elections.
	StallTimeout = 30 * time.Second
	pollInterval = 100 * time.Millisecond
	// leaderSettleTime is how long the leaders must report their followers as current if the servers cannot be asked. A
	// follower counts as current until it has begun to fetch the restored messages.
	leaderSettleTime = 2 * time.Second

	// ReportsSubject is where each embedded server reports its replicas to the system account.
	ReportsSubject = "$SYS.REQ.ACCOUNT." + server.DEFAULT_GLOBAL_ACCOUNT + ".JSZ"
)

// ErrIncomplete means that the replicas of the loaded streams have stopped making progress.
var ErrIncomplete = errors.New("the streams are restored, but not all of their replicas are complete")

// replicaSurvey is what the servers report about their own replicas.
type replicaSurvey struct {
	servers    []server.ServerInfo
	replicas   map[string][]server.StreamDetail // by stream
	isComplete bool                             // All replicas have reported.
}

// replicate returns once the loaded streams are on all of their servers, and on the disks of those that sync on request.
func (l *Loader) replicate(ctx context.Context) error {
	connected, ok := provision.ConnectedServer(l.target.Conn)
	if isStandalone := ok && !connected.Clustered; isStandalone || len(l.loaded) == 0 {
		return nil
	}
	l.beginStep("replicating")
	timeout := natsio.RequestTimeout
	survey := l.surveyReplicas(ctx, timeout)
	if len(survey.servers) == 0 && l.target.System == nil {
		return l.awaitLeaders(ctx)
	}
	err := l.awaitProgress(ctx, func() string {
		survey = l.surveyReplicas(ctx, timeout)
		if !survey.isComplete { // The responses of a leader queue up behind the messages that its followers are fetching.
			timeout = min(2*timeout, StallTimeout/2)
		}
		lack := l.findLack(func(name string, want *loadedStream) string {
			return compareReplicas(want, survey.replicas[name], time.Since(want.at))
		})
		if lack == "" && l.target.Check != nil {
			return l.target.Check(ctx)
		}
		return lack
	})
	if err != nil {
		return err
	}
	return l.syncServers(ctx, survey.servers)
}

// awaitProgress waits until describeLack returns "", for as long as it keeps returning new texts.
func (l *Loader) awaitProgress(ctx context.Context, describeLack func() string) error {
	seen := map[string]bool{}
	var progressed time.Time
	for {
		lack := describeLack()
		switch {
		case lack == "":
			return nil
		case !seen[lack]:
			seen[lack] = true
			progressed = time.Now()
		case time.Since(progressed) > StallTimeout:
			return fmt.Errorf("%w: %s", ErrIncomplete, lack)
		}
		l.beginStep("replicating: " + lack)
		if !natsio.Sleep(ctx, pollInterval) {
			return fmt.Errorf("%w: %s (%w)", ErrIncomplete, lack, ctx.Err())
		}
	}
}

// findLack returns the first lack that compare finds in a loaded stream, or "".
func (l *Loader) findLack(compare func(name string, want *loadedStream) string) string {
	for _, name := range slices.Sorted(maps.Keys(l.loaded)) {
		if lack := compare(name, l.loaded[name]); lack != "" {
			return fmt.Sprintf("stream %s: %s", name, lack)
		}
	}
	return ""
}

// chooseAdminConn returns the connection for requests to single servers. Embedded servers import them for their clients.
func (l *Loader) chooseAdminConn() (_ *nats.Conn, reportsSubject string) {
	if l.target.System != nil {
		return l.target.System, ReportsSubject
	}
	return l.target.Conn, wire.PingReplicasSubject
}

// surveyReplicas asks every server, because the leader of a stream does not know what its followers have stored.
func (l *Loader) surveyReplicas(ctx context.Context, timeout time.Duration) replicaSurvey {
	survey := replicaSurvey{replicas: map[string][]server.StreamDetail{}}
	nc, subject := l.chooseAdminConn()
	if l.target.System == nil && !access.Allows(ctx, nc, subject) {
		return survey
	}
	details := server.JSzOptions{Streams: true, Consumer: true}
	err := monitor.Gather(ctx, nc, timeout, subject, details, func(r monitor.Report[server.AccountDetail]) bool {
		survey.servers = append(survey.servers, r.Server)
		for _, stream := range r.Data.Streams {
			survey.replicas[stream.Name] = append(survey.replicas[stream.Name], stream)
		}
		return l.findLack(func(name string, want *loadedStream) string { return countReplicas(want, survey.replicas[name]) }) != ""
	})
	survey.isComplete = err == nil
	return survey
}

func countReplicas(want *loadedStream, found []server.StreamDetail) string {
	if len(found) < want.replicas {
		return fmt.Sprintf("%d of %d replicas have reported", len(found), want.replicas)
	}
	return ""
}

// compareReplicas describes what the replicas lack of a stream and its consumers, or returns "". The text changes only if
// they make progress. They need not equal the original, because messages expire and become due in the cluster.
func compareReplicas(want *loadedStream, found []server.StreamDetail, age time.Duration) string {
	var behind uint64
	for _, r := range found {
		behind += want.lastSeq - min(r.State.LastSeq, want.lastSeq)
	}
	if behind > 0 {
		return fmt.Sprintf("its replicas lack %d sequence numbers", behind)
	}
	if lack := countReplicas(want, found); lack != "" {
		return lack
	}
	for _, consumer := range want.consumers {
		copies := 0
		for _, r := range found {
			if slices.ContainsFunc(r.Consumer, consumer.isCopy) {
				copies++
			}
		}
		hasExpired := copies == 0 && consumer.mayHaveExpired(age)
		if copies < consumer.replicas && !hasExpired {
			return fmt.Sprintf("consumer %s is not replicated", consumer.name)
		}
	}
	return ""
}

func (c loadedConsumer) isCopy(info *server.ConsumerInfo) bool {
	return info.Name == c.name && info.Delivered.Consumer >= c.delivered
}

func (c loadedConsumer) mayHaveExpired(age time.Duration) bool {
	return c.idleLimit > 0 && age > c.idleLimit
}

// awaitLeaders is the substitute for servers that do not report their replicas to clients. A user who may not even ask the
// leaders gets no confirmation.
func (l *Loader) awaitLeaders(ctx context.Context) error {
	js, _ := jetstream.New(l.target.Conn) // Only options can make it fail.
	var completeSince time.Time
	return l.awaitProgress(ctx, func() string {
		lack := l.findLack(func(name string, want *loadedStream) string { return askLeaders(ctx, js, name, want) })
		if lack != "" || completeSince.IsZero() {
			completeSince = time.Now()
		}
		if lack == "" && time.Since(completeSince) < leaderSettleTime {
			return "the last messages"
		}
		return lack
	})
}

func askLeaders(ctx context.Context, js jetstream.JetStream, name string, want *loadedStream) string {
	ctx, cancel := context.WithTimeout(ctx, 3*natsio.RequestTimeout)
	defer cancel()
	if !access.Allows(ctx, js.Conn(), "$JS.API.STREAM.INFO."+name, "$JS.API.CONSUMER.LIST."+name) {
		return ""
	}
	info, err := read.CurrentInfo(ctx, js, name)
	if err != nil {
		return err.Error()
	}
	if followers := replicas.OfStream(info); !followers.All(replicas.Follower.IsCurrent) {
		return fmt.Sprintf("its replicas lack %d messages", sumLag(info.Cluster))
	}
	consumers, err := read.Consumers(ctx, js.Conn(), name)
	if err != nil {
		return err.Error()
	}
	for _, consumer := range want.consumers {
		at := slices.IndexFunc(consumers, func(c *jetstream.ConsumerInfo) bool { return c.Name == consumer.name })
		if at < 0 && consumer.mayHaveExpired(time.Since(want.at)) {
			continue
		}
		if at < 0 || !replicas.OfConsumer(consumers[at]).All(replicas.Follower.IsCurrent) {
			return fmt.Sprintf("consumer %s is not replicated", consumer.name)
		}
	}
	return ""
}

func sumLag(group *jetstream.ClusterInfo) (lag uint64) {
	for _, follower := range group.Replicas {
		lag += follower.Lag
	}
	return lag
}
