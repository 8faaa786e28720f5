package coordination

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/catga/catga-go/benchmarks/internal/etcd"
)

const counterPrefix = "/counters/"

func startEtcd(ctx context.Context, n int) (*side, error) {
	e, err := etcd.Start(ctx, n)
	if err != nil {
		return nil, err
	}
	return &side{name: theirName, urls: e.URLs, pids: e.PIDs, kill: e.KillAll, restart: e.StartMissing, stop: e.Close}, nil
}

type etcdClient struct{ *etcd.Client }

func dialEtcd(ctx context.Context, url string, lease time.Duration) (client, error) {
	c, err := etcd.Dial(ctx, url, lease)
	return etcdClient{c}, err
}

func (c etcdClient) lock(ctx context.Context, name string, do func(context.Context)) error {
	mutex := concurrency.NewMutex(c.Session, "/locks/"+name)
	if err := mutex.Lock(ctx); err != nil {
		return err
	}
	do(c.Session.Ctx())
	return mutex.Unlock(context.WithoutCancel(ctx))
}

func (c etcdClient) increment(ctx context.Context, key string) error {
	for key = counterPrefix + key; ; {
		found, err := c.Get(ctx, key)
		if err != nil {
			return err
		}
		condition, write := planAddition(key, found, 1)
		result, err := c.Txn(ctx).If(condition).Then(write).Commit()
		if err != nil || result.Succeeded {
			return err
		}
	}
}

func (c etcdClient) transfer(ctx context.Context, from, to string) error {
	keys := []string{counterPrefix + from, counterPrefix + to}
	for {
		found, err := c.Txn(ctx).Then(clientv3.OpGet(keys[0]), clientv3.OpGet(keys[1])).Commit()
		if err != nil {
			return err
		}

		var conditions []clientv3.Cmp
		var writes []clientv3.Op
		for i, amount := range []int{-1, 1} {
			condition, write := planAddition(keys[i], (*clientv3.GetResponse)(found.Responses[i].GetResponseRange()), amount)
			conditions = append(conditions, condition)
			writes = append(writes, write)
		}

		result, err := c.Txn(ctx).If(conditions...).Then(writes...).Commit()
		if err != nil || result.Succeeded {
			return err
		}
	}
}

// transferContended uses etcd's software transactional memory (STM), which retries without a backoff.
func (c etcdClient) transferContended(ctx context.Context, from, to string) error {
	keys := []string{counterPrefix + from, counterPrefix + to}
	_, err := concurrency.NewSTM(c.Client.Client, func(stm concurrency.STM) error {
		for i, amount := range []int{-1, 1} {
			count, _ := strconv.Atoi(stm.Get(keys[i])) // A missing key is empty.
			stm.Put(keys[i], strconv.Itoa(count+amount))
		}
		return nil
	}, concurrency.WithAbortContext(ctx), concurrency.WithPrefetch(keys...))
	return err
}

// planAddition returns the conditional write that adds an amount to a counter that was found.
func planAddition(key string, found *clientv3.GetResponse, amount int) (clientv3.Cmp, clientv3.Op) {
	var revision int64
	var count int
	for _, kv := range found.Kvs {
		revision = kv.ModRevision
		count, _ = strconv.Atoi(string(kv.Value)) // Only this function writes it.
	}
	return clientv3.Compare(clientv3.ModRevision(key), "=", revision), clientv3.OpPut(key, strconv.Itoa(count+amount))
}

// incrementIfExists uses etcd's STM, which reads each key when the function asks for it, like Transact.
func (c etcdClient) incrementIfExists(ctx context.Context, key, shared string) error {
	_, err := concurrency.NewSTM(c.Client.Client, func(stm concurrency.STM) error {
		if stm.Get(counterPrefix+shared) == "" {
			return fmt.Errorf("the key %s is missing", shared)
		}
		count, _ := strconv.Atoi(stm.Get(counterPrefix + key)) // A missing key is empty.
		stm.Put(counterPrefix+key, strconv.Itoa(count+1))
		return nil
	}, concurrency.WithAbortContext(ctx))
	return err
}

func (c etcdClient) putOrders(ctx context.Context, keys []string, value string) error {
	var writes []clientv3.Op
	for _, key := range keys {
		writes = append(writes, clientv3.OpPut(key, value))
	}
	_, err := c.Txn(ctx).Then(writes...).Commit()
	return err
}

// readOrders makes etcd count all further keys of the prefix, which it does for every range with a limit.
func (c etcdClient) readOrders(ctx context.Context, after string, limit int) (int, error) {
	found, err := c.Get(ctx, after+"\x00", clientv3.WithRange(clientv3.GetPrefixRangeEnd(orderPrefix)), clientv3.WithLimit(int64(limit)))
	if err != nil {
		return 0, err
	}
	return len(found.Kvs), nil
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

func (c etcdClient) close() { c.Close() }
