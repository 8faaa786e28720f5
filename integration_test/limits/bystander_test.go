//go:build long

package limits_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
)

const (
	queueStream = "catga_shop_WORK"
	// smallAccount keeps the queue below its default size, although the storage of so many servers cannot be measured.
	smallAccount = "accounts { SHOP { jetstream { max_file: 2GB }, users: [{user: shop}] } }\nno_auth_user: shop\n"
)

// largeLab has more servers than a stream has replicas.
type largeLab struct {
	unevenLab // Its servers are those with a replica of the queue.
	others    []*natstest.Server
}

func startLargeLab(t *testing.T, servers int) largeLab {
	all := natstest.StartCluster(t, servers, natstest.ConfigText(smallAccount)).Servers
	l := largeLab{lab: &lab{T: t, url: all[0].URL()}}
	l.must(l.joinSender().Leave(l.ctx()))

	isQueue := func(d server.StreamDetail) bool { return d.Name == queueStream }
	natstest.Eventually(t, "three servers have the queue", func() bool {
		l.servers, l.others = nil, nil
		for _, s := range all {
			if _, streams := l.inspect(s); slices.ContainsFunc(streams, isQueue) {
				l.servers = append(l.servers, s)
			} else {
				l.others = append(l.others, s)
			}
		}
		return len(l.servers) == 3
	})

	l.url = l.servers[0].URL()
	return l
}

// exhaust leaves a server no storage beyond what its streams reserve. After the restart, another one leads the cluster.
func (l largeLab) exhaust(s *natstest.Server) {
	info, _ := l.inspect(s)
	s.Stop(l)
	s.Configure(l, smallAccount+fmt.Sprintf("jetstream { max_file_store: %d }\ncluster { no_advertise: true }", info.ReservedStore))
	s.Restart(l)
	time.Sleep(2 * time.Second) // The servers report their reservations once a second.
}

func TestFullServerWithoutAReplicaBlocksNoChange(t *testing.T) {
	t.Parallel()
	l := startLargeLab(t, 4)
	l.exhaust(l.others[0])
	n := l.joinSender()

	first := readSizes(l.ctx(), n)["work"]
	for _, size := range []int64{first - 1<<20, first + 10<<20} {
		if _, err := n.Streams().Update(l.ctx(), "work", cluster.StreamLimits{MaxBytes: size}); err != nil {
			t.Fatalf("Update() from %d to %d bytes = %v, want nil", first, size, err)
		}
		natstest.Eventually(t, "all replicas have the size", func() bool { return l.awaitCommonSize(queueStream) == size })
	}
}

func TestServersWithoutAReplicaVouchForNone(t *testing.T) {
	for _, servers := range []int{4, 6} {
		t.Run(fmt.Sprint(servers, " servers"), func(t *testing.T) {
			t.Parallel()
			l := startLargeLab(t, servers)
			l.exhaust(l.servers[2])
			n := l.joinSender()
			first := readSizes(l.ctx(), n)["work"]

			_, err := n.Streams().Update(l.ctx(), "work", cluster.StreamLimits{MaxBytes: 2 * first})
			if err == nil || !strings.Contains(err.Error(), "NATS does not have") {
				t.Errorf("Update() = %v, want the lack of storage", err)
			}
			if size := l.awaitCommonSize(queueStream); size != first {
				t.Errorf("the refused update has changed the size from %d to %d bytes", first, size)
			}

			for err = nil; !errors.Is(err, cluster.ErrFull); {
				l.must(err)
				err = n.Send(l.ctx(), cluster.Any(), filler{strings.Repeat("x", documentBytes)})
			}
			if size := l.awaitCommonSize(queueStream); size != first {
				t.Errorf("the queue has grown from %d to %d bytes", first, size)
			}
			l.servers[2].WaitReady(t)
		})
	}
}
