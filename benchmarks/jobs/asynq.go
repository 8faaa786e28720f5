package jobs

import (
	"context"
	"encoding/json"
	"time"

	"github.com/hibiken/asynq"
	"github.com/redis/go-redis/v9"
)

const asynqName = "default" // name of the asynq queue

type asynqQueue struct {
	tuned     bool
	redis     asynq.RedisClientOpt
	senders   *redis.Client // the connections of client
	client    *asynq.Client
	inspector *asynq.Inspector
}

func openAsynq(tuned bool) func(context.Context, endpoint) (queue, error) {
	return func(_ context.Context, at endpoint) (queue, error) {
		opts := &redis.Options{Addr: at.URL, ReadTimeout: waitAtMost}
		if tuned {
			opts.PoolSize = mostSenders
		}
		a := &asynqQueue{tuned: tuned, redis: asynq.RedisClientOpt{Addr: at.URL}, senders: redis.NewClient(opts)}
		if at.Replicated {
			a.senders.AddHook(replicaWait{a.senders})
		}
		a.client, a.inspector = asynq.NewClientFromRedisClient(a.senders), asynq.NewInspector(a.redis)
		return a, nil
	}
}

func (a *asynqQueue) send(ctx context.Context, j Job) error {
	data, err := json.Marshal(j)
	if err != nil {
		return err
	}
	_, err = a.client.EnqueueContext(ctx, asynq.NewTask(j.Kind(), data))
	return err
}

// sendBatch uses concurrent senders, because asynq has no batch operation.
func (a *asynqQueue) sendBatch(ctx context.Context, all []Job) error {
	return sendConcurrently(ctx, a, manySenders, all)
}

func (a *asynqQueue) work(_ context.Context, handle func(Job)) (func() error, error) {
	cfg := asynq.Config{LogLevel: asynq.FatalLevel}
	if a.tuned {
		cfg.Concurrency, cfg.TaskCheckInterval = 16, 20*time.Millisecond
	}
	s := asynq.NewServer(a.redis, cfg)
	return func() error { s.Shutdown(); return nil }, s.Start(asynq.HandlerFunc(func(_ context.Context, t *asynq.Task) error {
		var j Job
		if err := json.Unmarshal(t.Payload(), &j); err != nil {
			return err
		}
		handle(j)
		return nil
	}))
}

func (a *asynqQueue) empty(context.Context) (bool, error) {
	info, err := a.inspector.GetQueueInfo(asynqName)
	return err == nil && info.Size == 0, err
}

func (a *asynqQueue) clear(context.Context) error {
	if known, err := a.inspector.Queues(); err != nil || len(known) == 0 { // The first job creates the queue.
		return err
	}
	_, err := a.inspector.DeleteAllPendingTasks(asynqName)
	return err
}

func (a *asynqQueue) close() {
	_ = a.senders.Close()
	_ = a.inspector.Close()
}
