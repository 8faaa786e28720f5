package catgaotel

import (
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/catga/catga-go/cluster"
)

func newSpreadGauges(gauge gaugeFactory) overviewObserver {
	keys := gauge("catga.spread.keys", "{key}", "Keys in the longest list of a spread.")
	running := gauge("catga.spread.running", "{task}", "Tasks running on a node.")
	failing := gauge("catga.spread.failing", "{task}", "Tasks that keep failing.")
	blocked := gauge("catga.spread.blocked", "{task}", "Tasks that keep waiting for their lock.")
	listsDiffer := gauge("catga.spread.lists_differ", "{spread}", "1 if the nodes keep listing different keys.")
	return func(o metric.Observer, work cluster.Overview) {
		for _, s := range work.Spreads {
			spread := metric.WithAttributes(attribute.String("spread", s.Name))
			o.ObserveFloat64(keys, float64(s.Keys), spread)
			o.ObserveFloat64(failing, float64(s.Failing), spread)
			o.ObserveFloat64(blocked, float64(s.Blocked), spread)
			differ := 0.0
			if s.ListsDiffer {
				differ = 1
			}
			o.ObserveFloat64(listsDiffer, differ, spread)
			for node, n := range s.Running {
				o.ObserveFloat64(running, float64(n), spread, metric.WithAttributes(attribute.String("node", node)))
			}
		}
	}
}
