package clustertest

import (
	"fmt"
	"maps"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/core"
)

// pendingPresence describes a copy of a directory that differs from the entries of the live nodes, or returns "".
func (c *Cluster) pendingPresence() string {
	live := c.liveNodes()

	want := map[string]map[string]core.Version{} // by directory and owner
	for _, n := range live {
		for name, d := range n.listDirectories() {
			if want[name] == nil {
				want[name] = map[string]core.Version{}
			}
			self, _ := n.View().Member(n.ID())
			isUnready := self.Unready || self.State != cluster.Online
			want[name][n.ID()] = core.Version{Seq: d.Versions()[n.ID()].Seq, IsComplete: true, IsUnready: isUnready}
		}
	}

	for _, n := range live {
		for name, d := range n.listDirectories() {
			if !maps.Equal(d.Versions(), want[name]) {
				return fmt.Sprintf("%s has an outdated copy of the directory %s", n.ID(), name)
			}
		}
	}
	return ""
}

func (n *node) listDirectories() map[string]core.Directory {
	return core.Of(n.Node).Directories.All()
}
