//go:build unix

package embedded

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded/internal/natsimpl"
	"github.com/catga/catga-go/internal/natstest"
)

// blockStream holds the lock that nats-server holds while it writes to the Raft log of the stream S.
func blockStream(t *testing.T, s *Server) (resume func()) {
	var group string
	natstest.Eventually(t, "the server has started its replica", func() bool {
		group = must(s.inst.ListStreams(server.JSzOptions{RaftGroups: true}))["S"].RaftGroup
		return group != ""
	})

	fields := reflect.ValueOf(s.inst.NATS).Elem()
	mu := (*sync.RWMutex)(fields.FieldByName("rnMu").Addr().UnsafePointer())
	mu.RLock()
	node := (*(*map[string]server.RaftNode)(fields.FieldByName("raftNodes").Addr().UnsafePointer()))[group].(sync.Locker)
	mu.RUnlock()
	node.Lock()
	resume = sync.OnceFunc(node.Unlock)
	t.Cleanup(resume)
	return resume
}

// hangDisk also blocks the server's probe, with a named pipe that has no reader.
func hangDisk(t *testing.T, s *Server) (resume func()) {
	pipe := filepath.Join(s.inst.Dir.Path, "catga.sync")
	natstest.Eventually(t, "no probe is running", func() bool { return syscall.Mkfifo(pipe, 0o600) == nil })
	unblock := blockStream(t, s)
	resume = sync.OnceFunc(func() {
		unblock()
		defer must(os.OpenFile(pipe, os.O_RDWR, 0)).Close()
		_ = os.Remove(pipe) // The probe removes it too.
	})
	t.Cleanup(resume)
	return resume
}

func readMetaGroup(s *Server) server.RaftzGroup {
	return (*s.inst.NATS.Raftz(&server.RaftzOptions{}))[server.DEFAULT_SYSTEM_ACCOUNT][natsimpl.MetaGroup]
}

func awaitServerCount(t *testing.T, s *Server, want int) {
	t.Helper()
	natstest.Eventually(t, "the routes have changed", func() bool { return s.inst.CountServers() == want && !s.inst.LacksRoutes() })
}

func TestServerWithdrawsWhileItsDiskHangs(t *testing.T) {
	t.Parallel()
	cfgs := configs(t, 3)
	log := captureLog(&cfgs[0])
	servers := startAll(t, cfgs)
	sick := servers[0]
	js := replicated(t, servers[1].Conn())
	awaitReplicas(t, js, 3)
	client := must(cluster.Dial(t.Context(), sick.ClientURL()))
	defer client.Close()

	resume := hangDisk(t, sick)
	awaitServerCount(t, servers[1], 2)
	must(0, put(within(t, time.Minute), jetStream(t, client), "through another server"))
	_, err := cluster.Dial(within(t, 3*time.Second), sick.ClientURL())
	if !errors.Is(err, nats.ErrNoServers) || !strings.Contains(err.Error(), sick.Name()+" has withdrawn") {
		t.Errorf("a new client gets %v", err)
	}
	if own, others := readMetaGroup(sick).Term, readMetaGroup(servers[1]).Term; own > others {
		t.Errorf("the server would return with the term %d, and depose the leader of term %d", own, others)
	}
	resume()
	awaitServerCount(t, sick, 3)
	natstest.Eventually(t, "the server can lead again", func() bool { return !readMetaGroup(sick).Observer })
	must(0, put(within(t, time.Minute), jetStream(t, sick.Conn()), "after the hang"))
	awaitReplicas(t, js, 3)
	must(cluster.Dial(t.Context(), sick.ClientURL())).Close()

	hangDisk(t, sick)
	awaitServerCount(t, servers[1], 2)
	closeAll(servers[2])
	natstest.Eventually(t, "the server is needed again", func() bool { return strings.Contains(log(), "no quorum that can write") })
	awaitServerCount(t, servers[1], 2)
	if sick.Err() != nil || sick.Conn().Stats().Reconnects > 0 {
		t.Errorf("the server has failed, or dropped its own process: %v", sick.Err())
	}
}

func TestServerStaysUnlessOnlyItsDiskHangs(t *testing.T) {
	t.Parallel()
	for name, stall := range map[string]func(*testing.T, []*Server){
		"busy with a working disk": func(t *testing.T, servers []*Server) { blockStream(t, servers[0]) },
		"all disks": func(t *testing.T, servers []*Server) {
			for _, s := range servers {
				hangDisk(t, s)
			}
		},
		"one of two remaining": func(t *testing.T, servers []*Server) {
			closeAll(servers[2])
			hangDisk(t, servers[0])
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfgs := configs(t, 3)
			log := captureLog(&cfgs[0])
			servers := startAll(t, cfgs)
			awaitReplicas(t, replicated(t, servers[0].Conn()), 3)
			stall(t, servers)
			time.Sleep(8 * time.Second) // A withdrawal takes half as long.
			if strings.Contains(log(), "withdraws") {
				t.Error(log())
			}
		})
	}
}
