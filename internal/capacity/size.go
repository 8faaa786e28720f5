package capacity

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/catga/catga-go/internal/wire"
)

// Size compares the servers of a cluster with the configuration that embedded servers announce.
type Size struct {
	Configured int      // the highest number of servers that one of them expects, or 0 if that is unknown
	Surplus    []string // the servers beyond that number
	Missing    []string // the names in the lists of peers that no server has
}

func judgeSize(servers []Server, running map[string]identity) (size Size) {
	var names []string
	listings := map[string]int{}
	for _, s := range servers {
		names = append(names, s.Name)
		id, isRunning := running[s.Name]
		configured, err := strconv.Atoi(id.Metadata[wire.MetadataServers])
		if isRunning && err != nil {
			return Size{}
		}
		size.Configured = max(size.Configured, configured)
		for name := range strings.FieldsSeq(id.Metadata[wire.MetadataServerNames]) {
			listings[name]++
		}
		if isRunning && id.Metadata[wire.MetadataUnlisted] == "" {
			listings[s.Name]++
		}
	}
	for name := range listings {
		if !slices.Contains(names, name) {
			size.Missing = append(size.Missing, name)
		}
	}
	slices.Sort(size.Missing)
	if size.Configured > 0 && len(names) > size.Configured {
		// Behind one DNS name, all servers are listed. The highest ordinals are then surplus, because they are scaled in first.
		slices.SortFunc(names, func(a, b string) int {
			return cmp.Or(cmp.Compare(listings[b], listings[a]), cmp.Compare(len(a), len(b)), cmp.Compare(a, b))
		})
		size.Surplus = names[size.Configured:]
	}
	return size
}
