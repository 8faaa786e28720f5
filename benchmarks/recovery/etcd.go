package recovery

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/catga/catga-go/benchmarks/internal/etcd"
	"github.com/catga/catga-go/internal/natsio"
)

// etcdFleet is three servers of etcd, whose clients each have a session, a member key, a watch of all those keys and a lock.
type etcdFleet struct {
	resources
	holders atomic.Int64
}

func (f *etcdFleet) start(ctx context.Context) error {
	cluster, err := etcd.Start(ctx, servers)
	if err != nil {
		return err
	}
	f.onClose(cluster.Close)
	f.servers = cluster.Processes()

	var clients sync.WaitGroup
	f.onClose(clients.Wait)
	for i := range f.nodes {
		c, err := etcd.Dial(ctx, cluster.URLs[i%servers], etcd.SessionTTL)
		if err != nil {
			return err
		}
		f.onClose(c.Close)

		clients.Go(func() { f.keepLock(c, i) })
		clients.Go(func() {
			for range c.Watch(c.Ctx(), "member/", clientv3.WithPrefix()) {
				continue
			}
		})
	}
	return f.awaitRecovery(ctx)
}

// keepLock campaigns again a second after it has lost its session, as a leader of Catga does.
func (f *etcdFleet) keepLock(c *etcd.Client, id int) {
	f.holdLock(c.Session, id)
	for natsio.Sleep(c.Ctx(), time.Second) {
		session, err := concurrency.NewSession(c.Client, concurrency.WithTTL(int(etcd.SessionTTL.Seconds())))
		if err == nil {
			f.holdLock(session, id)
		}
	}
}

func (f *etcdFleet) holdLock(session *concurrency.Session, id int) {
	defer session.Close()

	ctx := session.Ctx()
	_, err := session.Client().Put(ctx, fmt.Sprint("member/", id), "online", clientv3.WithLease(session.Lease()))
	if err == nil && concurrency.NewMutex(session, fmt.Sprint("lock/", id)).Lock(ctx) == nil {
		_ = countUntilDone(ctx, &f.holders)
	}
}

func (f *etcdFleet) awaitRecovery(ctx context.Context) error {
	for natsio.Sleep(ctx, pollInterval) && f.holders.Load() < int64(f.nodes) {
	}
	return ctx.Err()
}

func (*etcdFleet) countMessages() (uint64, error) { return 0, nil }

func (*etcdFleet) listClientPIDs() []int { return []int{os.Getpid()} }
