package membership

import (
	"context"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/catga/catga-go/benchmarks/internal/etcd"
	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/presence"
)

// session is the value of every entry, and encodedSession is its JSON.
type session struct{ Device string }

const encodedSession = `{"Device":"phone"}`

// directory is one client of a contender, with its own connection.
type directory interface {
	// add adds an entry that lives as long as the client.
	add(ctx context.Context, key string) (remove func() error, err error)
	// watch calls started, and then changed for each entry that comes or goes, until ctx is done.
	watch(ctx context.Context, started func(), changed func(key string))
	close()
}

// dialFunc connects to the server with an index, modulo the number of servers.
type dialFunc func(ctx context.Context, server int) (directory, error)

type ourDirectory struct {
	*presence.Directory[session]
	node *cluster.Node
}

// joinDirectory returns once the new node has all entries.
func joinDirectory(ctx context.Context, url string) (*ourDirectory, error) {
	nc, err := cluster.Dial(ctx, url)
	if err != nil {
		return nil, err
	}
	node, err := cluster.New(nc, cluster.Config{Cluster: presenceCluster})
	if err != nil {
		nc.Close()
		return nil, err
	}

	d := &ourDirectory{presence.New[session](node, "users"), node}
	err = node.Join(ctx)
	if err == nil {
		err = d.Wait(ctx)
	}
	if err != nil {
		d.close()
		return nil, err
	}
	return d, nil
}

func (d *ourDirectory) add(_ context.Context, key string) (func() error, error) {
	remove, err := d.Add(key, session{"phone"})
	return func() error {
		remove()
		return nil
	}, err
}

func (d *ourDirectory) watch(ctx context.Context, started func(), changed func(string)) {
	for e := range d.Watch(ctx, "") {
		if e.Kind == cluster.Synced {
			started()
		} else if e.Kind != cluster.Updated {
			changed(e.Key)
		}
	}
}

func (d *ourDirectory) close() {
	_ = d.node.Close()
	d.node.Conn().Close()
}

const etcdPrefix = "/users/"

type etcdDirectory struct{ *etcd.Client }

func (d etcdDirectory) add(ctx context.Context, key string) (func() error, error) {
	_, err := d.Put(ctx, etcdPrefix+key, encodedSession, clientv3.WithLease(d.Session.Lease()))
	return func() error {
		_, err := d.Delete(ctx, etcdPrefix+key)
		return err
	}, err
}

func (d etcdDirectory) watch(ctx context.Context, started func(), changed func(string)) {
	for batch := range d.Watch(ctx, etcdPrefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify()) {
		if batch.Created {
			started()
		}
		for _, e := range batch.Events {
			changed(strings.TrimPrefix(string(e.Kv.Key), etcdPrefix))
		}
	}
}

func (d etcdDirectory) close() { d.Close() }
