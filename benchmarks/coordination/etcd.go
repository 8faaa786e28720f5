package coordination

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"github.com/catga/catga-go/benchmarks/internal/bench"
)

const (
	// sessionTTL equals Catga's default lease, in seconds.
	sessionTTL    = 12
	counterPrefix = "/counters/"
	startTimeout  = time.Minute
)

// buildEtcd builds the version that the module in the directory etcd requires.
func buildEtcd(ctx context.Context, into string) (program string, err error) {
	// The go command knows where the source is. A program that was built with -trimpath does not.
	source, err := exec.CommandContext(ctx, "go", "list", "-f", "{{.Dir}}", reflect.TypeFor[Suite]().PkgPath()).Output()
	if err != nil {
		return "", fmt.Errorf("find its module: %w: run the suite in the directory benchmarks", err)
	}
	program = filepath.Join(into, "etcd.exe") // Windows needs the extension.
	build := exec.CommandContext(ctx, "go", "build", "-o", program, "go.etcd.io/etcd/server/v3")
	build.Dir, build.Env = filepath.Join(strings.TrimSpace(string(source)), "etcd"), append(os.Environ(), "GOWORK=off")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build it: %w: %s", err, out)
	}
	return program, nil
}

// etcdServers is a cluster of etcd with its default settings.
type etcdServers struct {
	program, dir       string
	clientURLs, routes []string
	running            []*bench.Process
}

func startEtcd(ctx context.Context, n int) (_ *side, err error) {
	e := &etcdServers{}
	if e.dir, err = os.MkdirTemp("", "catga-bench-etcd-"); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			e.stop()
		}
	}()
	if e.program, err = buildEtcd(ctx, e.dir); err != nil {
		return nil, err
	}
	ports, err := bench.FreePorts(2 * n)
	if err != nil {
		return nil, err
	}
	for i := range n {
		e.clientURLs = append(e.clientURLs, fmt.Sprint("http://127.0.0.1:", ports[i]))
		e.routes = append(e.routes, fmt.Sprint("http://127.0.0.1:", ports[n+i]))
	}
	return &side{name: theirName, urls: e.clientURLs, pids: e.listPIDs, kill: e.kill, restart: e.start, stop: e.stop}, e.start()
}

func (e *etcdServers) start() error {
	var members []string
	for i, route := range e.routes {
		members = append(members, fmt.Sprint("m", i, "=", route))
	}
	for i, url := range e.clientURLs {
		name := fmt.Sprint("m", i)
		p, err := bench.StartProcess(exec.Command(e.program, //nolint:noctx // kill ends it.
			"--name", name, "--data-dir", filepath.Join(e.dir, name), "--log-outputs", filepath.Join(e.dir, name+".log"),
			"--listen-client-urls", url, "--advertise-client-urls", url,
			"--listen-peer-urls", e.routes[i], "--initial-advertise-peer-urls", e.routes[i],
			"--initial-cluster", strings.Join(members, ",")))
		if err != nil {
			return err
		}
		e.running = append(e.running, p)
	}
	return nil
}

func (e *etcdServers) listPIDs() (pids []int) {
	for _, p := range e.running {
		pids = append(pids, p.PID())
	}
	return pids
}

func (e *etcdServers) kill() {
	for _, p := range e.running {
		p.Kill()
	}
	e.running = nil
}

func (e *etcdServers) stop() {
	e.kill()
	_ = os.RemoveAll(e.dir)
}

type etcdClient struct {
	*clientv3.Client
	session *concurrency.Session
}

func dialEtcd(url string) (client, error) {
	if err := awaitPort(url); err != nil { // Otherwise gRPC would add its backoff of a second.
		return nil, err
	}
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{url}, DialTimeout: startTimeout, Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	session, err := concurrency.NewSession(c, concurrency.WithTTL(sessionTTL))
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return etcdClient{c, session}, nil
}

func (c etcdClient) lock(ctx context.Context, name string, do func(context.Context)) error {
	mutex := concurrency.NewMutex(c.session, "/locks/"+name)
	if err := mutex.Lock(ctx); err != nil {
		return err
	}
	do(c.session.Ctx())
	return mutex.Unlock(context.WithoutCancel(ctx))
}

func (c etcdClient) increment(ctx context.Context, key string) error {
	for key = counterPrefix + key; ; {
		found, err := c.Get(ctx, key)
		if err != nil {
			return err
		}
		var revision int64
		var count int
		for _, kv := range found.Kvs {
			revision = kv.ModRevision
			count, _ = strconv.Atoi(string(kv.Value)) // Only this function writes it.
		}
		isUnchanged := clientv3.Compare(clientv3.ModRevision(key), "=", revision)
		result, err := c.Txn(ctx).If(isUnchanged).Then(clientv3.OpPut(key, strconv.Itoa(count+1))).Commit()
		if err != nil || result.Succeeded {
			return err
		}
	}
}

func (c etcdClient) read(ctx context.Context, key string) error {
	_, err := c.Get(ctx, counterPrefix+key)
	return err
}

func (c etcdClient) watch(ctx context.Context, changed func(string)) {
	for batch := range c.Watch(ctx, counterPrefix, clientv3.WithPrefix()) {
		for _, event := range batch.Events {
			changed(strings.TrimPrefix(string(event.Kv.Key), counterPrefix))
		}
	}
}

func (c etcdClient) close() {
	c.session.Orphan()
	_ = c.Close()
}

func awaitPort(url string) error {
	for end := time.Now().Add(startTimeout); ; <-time.After(5 * time.Millisecond) {
		conn, err := (&net.Dialer{}).DialContext(context.Background(), "tcp", strings.TrimPrefix(url, "http://"))
		if err == nil {
			return conn.Close()
		}
		if time.Now().After(end) {
			return err
		}
	}
}
