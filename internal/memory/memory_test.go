package memory

import (
	"math"
	"testing"
	"testing/fstest"
)

func TestBudgetIsTheLowestLimit(t *testing.T) {
	const none, machine = math.MaxInt64, "MemTotal:        2097152 kB\nMemFree:  1 kB\n"
	for name, tt := range map[string]struct {
		goLimit int64
		files   map[string]string
		want    int64
	}{
		"nothing is known": {none, nil, assumedBudget},
		"GOMEMLIMIT":       {8 << 30, nil, 8 << 30},
		"machine":          {8 << 30, map[string]string{"proc/meminfo": machine}, 2 << 30},
		"container": {none, map[string]string{
			"proc/meminfo": machine, "proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "268435456\n",
		}, 256 << 20},
		"systemd slice": {none, map[string]string{
			"proc/self/cgroup": "0::/shop.slice/shop.service\n",
			"sys/fs/cgroup/shop.slice/shop.service/memory.max": "max\n",
			"sys/fs/cgroup/shop.slice/memory.max":              "134217728\n",
		}, 128 << 20},
		"cgroup v1": {none, map[string]string{
			"proc/self/cgroup":                           "5:cpu:/docker/1\n4:memory:/docker/1\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "67108864\n",
		}, 64 << 20},
	} {
		root := fstest.MapFS{}
		for file, text := range tt.files {
			root[file] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := findBudget(tt.goLimit, root); got != tt.want {
			t.Errorf("%s: the budget is %d, want %d", name, got, tt.want)
		}
	}
}
