package natsraft

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/embedded/internal/natsimpl"
	"github.com/catga/catga-go/internal/natsio"
)

const (
	proofTick = 20 * time.Millisecond
	// vetoRounds is how often a candidate must ask in vain. It would stop asking if a veto had no effect.
	vetoRounds = 3
	// scratchLimit is the storage limit of a scratch server, in bytes.
	scratchLimit = 1 << 20
)

var (
	errUnguarded = errors.New("a scratch server has won an election against the veto of the guard")
	errFollowed  = errors.New("a scratch server has followed a leader against the veto of the guard")
)

// ProveFilter returns nil if [VoteGuard.Filter] controls the elections of the linked nats-server. It runs two scratch servers on
// the loopback interface, with their files in dir, which it removes. Their stream must stay without a leader while only the
// requests for votes are filtered, and while only the responses are. It must then elect one, whose entries the follower stores
// only once they are no longer filtered.
//
// No verdict rests on a duration. If ctx is done first, the result is unknown, and the error is that of ctx.
func ProveFilter(ctx context.Context, dir string) error {
	return runProof(ctx, dir, NewVoteGuard([]string{natsimpl.MetaGroup}).voidVote, filterEntries)
}

type (
	voteFilter  func(format string, args []any) (isVoided bool)
	entryFilter func(srv *server.Server, group string, judge leaderJudge)
)

// proof is the state of both scratch servers.
type proof struct {
	voidVote      voteFilter
	filterEntries entryFilter
	servers       []*server.Server
	veto          atomic.Pointer[veto] // nil once elections are free
	voidedEntries atomic.Int64
	mayFollow     atomic.Bool
	fatal         atomic.Pointer[error]
}

// veto is a stage of the proof, in which one kind of message is filtered.
type veto struct {
	suffix    string
	hasVoided atomic.Bool
}

func runProof(ctx context.Context, dir string, voidVote voteFilter, filterEntries entryFilter) error {
	if err := os.RemoveAll(dir); err != nil { // A crash may have left it.
		return err
	}
	defer os.RemoveAll(dir)

	// The requests come first, so that no granted vote is under way when the stage changes.
	stages := []*veto{{suffix: requestSuffix}, {suffix: responseSuffix}}
	p := &proof{voidVote: voidVote, filterEntries: filterEntries}
	p.veto.Store(stages[0])
	defer p.stopServers()
	secret := rand.Text()
	if err := p.startServers(ctx, dir, secret); err != nil {
		return err
	}
	if err := p.createStream(ctx, secret); err != nil {
		return err
	}

	for _, stage := range stages {
		p.veto.Store(stage)
		for range vetoRounds {
			if err := p.await(ctx, func() bool { return stage.hasVoided.Swap(false) || p.hasElected() }); err != nil {
				return err
			}
		}
		if p.hasElected() {
			return errUnguarded
		}
	}

	p.veto.Store(nil)
	return p.proveEntryFilter(ctx)
}

func (p *proof) proveEntryFilter(ctx context.Context) error {
	if err := p.await(ctx, func() bool { return p.voidedEntries.Load() >= vetoRounds || p.hasFollowed() }); err != nil {
		return err
	}
	if p.hasFollowed() {
		return errFollowed
	}

	p.mayFollow.Store(true)
	return p.await(ctx, p.hasFollowed)
}

func (p *proof) startServers(ctx context.Context, dir, secret string) error {
	const host, cluster = "127.0.0.1", "proof"
	peer := host + ":0" // JetStream needs a route, and this one leads nowhere.
	for _, name := range []string{"first", "second"} {
		srv, err := server.NewServer(&server.Options{
			ServerName: name, Host: host, Port: server.RANDOM_PORT, Authorization: secret, NoSigs: true,
			JetStream: true, StoreDir: filepath.Join(dir, name), JetStreamMaxStore: scratchLimit, JetStreamMaxMemory: scratchLimit,
			Cluster: server.ClusterOpts{Name: cluster, Host: host, Port: server.RANDOM_PORT, Username: cluster, Password: secret},
			Routes:  []*url.URL{{Scheme: "nats-route", Host: peer, User: url.UserPassword(cluster, secret)}},
		})
		if err != nil {
			return err
		}

		srv.SetLogger(scratchLog{p, srv}, true, false)
		srv.Start()
		p.servers = append(p.servers, srv)
		if err := p.await(ctx, func() bool { return srv.ClusterAddr() != nil }); err != nil {
			return err
		}
		peer = srv.ClusterAddr().String()
	}
	return nil
}

func (p *proof) stopServers() {
	for _, srv := range p.servers {
		srv.Shutdown()
		srv.WaitForShutdown()
	}
}

// createStream waits for no reply, because that would come from the leader of the stream.
func (p *proof) createStream(ctx context.Context, secret string) error {
	nc, err := nats.Connect("", nats.InProcessServer(p.servers[0]), nats.Token(secret), nats.Timeout(time.Minute))
	if err != nil {
		return err
	}
	defer nc.Close()

	subject := fmt.Sprintf(server.JSApiStreamCreateT, "S")
	config := []byte(`{"name": "S", "num_replicas": 2, "storage": "file"}`)
	return p.await(ctx, func() bool {
		if len(p.listReplicas()) > 0 {
			return true
		}
		_ = nc.PublishRequest(subject, nc.NewInbox(), config) // The next tick repeats it.
		return false
	})
}

func (p *proof) listReplicas() (replicas []server.RaftzGroup) {
	for _, srv := range p.servers {
		for name, group := range ListGroups(srv) {
			if name != natsimpl.MetaGroup {
				replicas = append(replicas, group)
			}
		}
	}
	return replicas
}

func (p *proof) hasElected() bool {
	for _, replica := range p.listReplicas() {
		if replica.Leader != "" || replica.PIndex > 0 {
			return true
		}
	}
	return false
}

// hasFollowed reports whether a replica has stored an entry of its leader.
func (p *proof) hasFollowed() bool {
	logs := 0
	for _, replica := range p.listReplicas() {
		if replica.PIndex > 0 {
			logs++
		}
	}
	return logs == len(p.servers)
}

func (p *proof) IsRecovering(string) bool { return !p.mayFollow.Load() }

func (p *proof) follows(string, uint64) bool {
	p.voidedEntries.Add(1)
	return false
}

func (p *proof) await(ctx context.Context, isDone func() bool) error {
	for natsio.Sleep(ctx, proofTick) {
		if err := p.fatal.Load(); err != nil {
			return *err
		}
		if isDone() {
			return nil
		}
	}
	return ctx.Err()
}

// scratchLog is the logger of a scratch server.
type scratchLog struct {
	proof *proof
	srv   *server.Server
}

func (l scratchLog) Debugf(format string, args ...any) {
	p := l.proof
	if group, ok := parseGroup(format, startSuffix); ok && group != natsimpl.MetaGroup {
		p.filterEntries(l.srv, group, p)
	}

	stage := p.veto.Load()
	if stage == nil || !strings.HasSuffix(format, stage.suffix) {
		return
	}
	if p.voidVote(format, args) {
		stage.hasVoided.Store(true)
	}
}

func (l scratchLog) Fatalf(format string, args ...any) {
	l.proof.fatal.Store(new(fmt.Errorf("a scratch server has failed: %s", fmt.Sprintf(format, args...))))
}

func (scratchLog) Noticef(string, ...any) {}
func (scratchLog) Warnf(string, ...any)   {}
func (scratchLog) Errorf(string, ...any)  {}
func (scratchLog) Tracef(string, ...any)  {}
