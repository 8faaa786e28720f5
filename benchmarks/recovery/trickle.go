package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natsio"
)

const (
	// settleTime lets the work queues become idle.
	settleTime = 15 * time.Second
	// sampleTime covers the slowest periodic write of an anonymous node, which renews the watches of its consumers.
	sampleTime = 30 * time.Second
)

// raftRates counts the entries per second in all Raft groups.
type raftRates struct {
	idle    float64
	trickle float64 // including the first message, which wakes the queue
}

// measureTrickle measures the idle cluster, and then queues one message a second.
func (f *fleet) measureTrickle(ctx context.Context) (idle usage, rates raftRates, err error) {
	natsio.Sleep(ctx, settleTime)
	rates.idle, err = f.measureEntries(ctx, func(ctx context.Context) (err error) {
		idle, err = measureUsage(ctx, f, sampleTime)
		return err
	})
	if err != nil {
		return idle, rates, err
	}

	rates.trickle, err = f.measureEntries(ctx, f.sendTrickle)
	return idle, rates, err
}

func (f *fleet) sendTrickle(ctx context.Context) error {
	for range int(sampleTime / time.Second) {
		next := time.Now().Add(time.Second)
		if err := f.observer.Send(ctx, cluster.Any(), work{}); err != nil {
			return err
		}
		natsio.Sleep(ctx, time.Until(next))
	}
	return nil
}

// measureEntries returns the Raft entries per second while a function runs.
func (f *fleet) measureEntries(ctx context.Context, during func(context.Context) error) (float64, error) {
	before, errBefore := f.countEntries(ctx)
	began := time.Now()
	err := during(ctx)
	after, errAfter := f.countEntries(ctx)
	return float64(after-before) / time.Since(began).Seconds(), errors.Join(errBefore, err, errAfter)
}

// countEntries sums the commit indexes of the first server, which has a replica of every group.
func (f *fleet) countEntries(ctx context.Context) (entries int, _ error) {
	var list struct{ Accounts []string }
	if err := f.askMonitor(ctx, "/accountz", &list); err != nil {
		return 0, err
	}

	for _, account := range list.Accounts {
		var groups map[string]map[string]struct{ Committed int }
		if err := f.askMonitor(ctx, "/raftz?acc="+url.QueryEscape(account), &groups); err != nil {
			return 0, err
		}
		for _, group := range groups[account] {
			entries += group.Committed
		}
	}
	return entries, nil
}

func (f *fleet) askMonitor(ctx context.Context, path string, into any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+f.monitor+path, nil)
	if err != nil {
		return err
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	return errors.Join(json.NewDecoder(response.Body).Decode(into), response.Body.Close())
}
