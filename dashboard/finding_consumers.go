package dashboard

import (
	"cmp"
	"fmt"

	"github.com/catga/catga-go/internal/capacity"
	"github.com/catga/catga-go/internal/wire"
)

// This file reports that nodes have too many consumers. It has no clock and does no I/O.

// maxDepartedGroups is how many Raft groups departed nodes may hold without a finding, however small the cluster is.
const maxDepartedGroups = 100

const departedFix = "# Stop any crash loop. If the names of nodes change with each deployment, leave Config.Node empty.\n" +
	"# Retire the nodes that will not return with catga retire. Broadcasts that wait for such a node keep one of its\n" +
	"# consumers for up to a day, unless you delete that with nats consumer rm.\ncatga nodes"

func consumerFindings(s *State) []Finding {
	if s.evidence == nil {
		return nil
	}
	return append(consumerLimitFindings(s.evidence), departedGroupFindings(s.evidence)...)
}

// consumerLimitFindings reports at most one stream, because both have a consumer for each node.
func consumerLimitFindings(e *evidence) []Finding {
	for _, stream := range []wire.Stream{wire.Fanout, wire.Mail} {
		info := e.streams[stream]
		configured := chooseStricterLimit(info.Config.MaxConsumers, e.outlook.consumerLimit)
		limit := cmp.Or(configured, capacity.DefaultConsumerLimit)
		count := info.State.Consumers
		hasHigherDefault := configured == 0 && count > limit
		if float64(count) < nearlyFull*float64(limit) || hasHigherDefault {
			continue
		}

		detail := fmt.Sprintf("Departed nodes hold %d of them. At the limit, those nodes yield to new ones and miss broadcasts. "+
			"If none can yield, Join fails. Raise max_consumers, or retire nodes. Nodes with MailNone need none.",
			e.countDepartedConsumers(stream))
		if configured == 0 {
			detail += " This assumes that the servers have the stock default_max_consumers of nats-server 2.15. " +
				"Version 2.14 has no such limit."
		}
		return []Finding{{
			Level: "warn", Code: codeConsumerLimit, Subject: info.name, Detail: detail,
			Title: fmt.Sprintf("%s has %d of at most %d consumers", info.name, count, limit),
			fix:   "# Raise max_consumers of the account or the stream, or reduce the number of departed nodes.\n" + departedFix,
		}}
	}
	return nil
}

// chooseStricterLimit ignores a limit that is not positive, and returns 0 if neither is.
func chooseStricterLimit(a, b int) int {
	if a > 0 && b > 0 {
		return min(a, b)
	}
	return max(a, b, 0)
}

func departedGroupFindings(e *evidence) []Finding {
	var all, departed int
	for stream, info := range e.streams {
		if info.Config.Replicas <= 1 {
			continue
		}
		all += 1 + info.State.Consumers
		if stream == wire.Mail || stream == wire.Fanout {
			departed += e.countDepartedConsumers(stream)
		}
	}
	if departed <= maxDepartedGroups || 2*departed <= all {
		return nil
	}

	return []Finding{{
		Level: "warn", Code: codeDepartedNodes, fix: departedFix,
		Title: fmt.Sprintf("Departed nodes hold %d of %d Raft groups", departed, all),
		Detail: "Their consumers cost the servers CPU time and memory, and slow down the recovery from an outage. " +
			"Stop any crash loop, and retire the nodes that will not return.",
	}}
}

// countDepartedConsumers subtracts the members, because consumers can outlast the records of their nodes.
func (e *evidence) countDepartedConsumers(stream wire.Stream) int {
	return max(e.streams[stream].State.Consumers-countConsumingNodes(e.members), 0)
}
