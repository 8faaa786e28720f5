package ownership

import (
	"context"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/benchmarks/internal/bench"
	"github.com/catga/catga-go/cluster"
)

// peerWrite is the name of the baseline, a plain write to the bucket.
const peerWrite = "put"

// measureLock alternates between acquiring an uncontended lock and writing a key to the same bucket.
func (r *run) measureLock(ctx context.Context) error {
	if !r.opts.Wants(caseLock) {
		return nil
	}
	js, err := jetstream.New(r.nc)
	if err != nil {
		return err
	}
	bucket, err := js.KeyValue(ctx, "catga-locks_"+clusterName)
	if err != nil {
		return err
	}
	const warm = 20
	var locks, puts []float64
	for i := range warm + r.rounds(10)*20 {
		var entered time.Time
		begin := time.Now()
		err := r.caller.Lock(ctx, "free"+strconv.Itoa(i), func(context.Context, cluster.Term) error {
			entered = time.Now()
			return nil
		})
		if err != nil {
			return err
		}
		before := time.Now()
		if _, err := bucket.Put(ctx, "put"+strconv.Itoa(i), []byte("{}")); err != nil {
			return err
		}
		if i >= warm {
			locks, puts = append(locks, 1e3*ms(entered.Sub(begin))), append(puts, 1e3*ms(time.Since(before)))
		}
	}
	r.print(bench.Result{
		Case: caseLock, Nodes: 1, Unit: "us", LowerIsBetter: true, Note: "from Lock until its function starts, compared with one write to the same bucket",
	}.Of(locks).Beside(peerWrite, puts))
	return nil
}
