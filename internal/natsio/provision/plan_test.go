package provision

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

const mib = 1 << 20

// listLimits returns the storage limits of the tables, with both sides of each threshold of findFirstSharedRank.
func listLimits() []int64 {
	return []int64{
		256e6, 256 * mib, 400 * mib, 512 * mib, 1e9, 1 << 30, 2 << 30, 3 << 30, 4 << 30, 5 << 30, 6 << 30, 6623 * mib, 6624 * mib,
		8 << 30, 10e9, 10 << 30, 11231 * mib, 11232 * mib, 12 << 30, 13663 * mib, 13664 * mib, 16 << 30, 20 << 30, 50e9,
	}
}

// step is the short names of the streams that one call of Ensure creates.
type step []string

func listJoinSteps() []step {
	return []step{{"members", "heartbeats", "locks"}, {"work", "mail", "fanout", "later", "keys", "dead"}}
}

// listOrders returns orders in which a cluster can first use every feature and three state stores.
func listOrders() [][]step {
	join := listJoinSteps()
	features := []step{{"jobs"}, {"waits"}, {"events"}, {"lanes"}, {"topics"}}
	stores := []step{{"state.a"}, {"state.b"}, {"state.c"}}
	orders := [][]step{
		slices.Concat(join, features, stores),
		slices.Concat(join, stores, features),
		slices.Concat(stores, join, features),
		slices.Concat(join[:1], []step{slices.Concat(join[1], step{"events", "lanes"})}, features[:2], features[4:], stores),
	}

	random := rand.New(rand.NewPCG(1, 2))
	for range 2 {
		order := slices.Concat(join, features, stores)
		random.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
		orders = append(orders, order)
	}
	return orders
}

// modelStorage is a server or an account that reserves the sizes of streams.
type modelStorage struct {
	limit     int64
	isAccount bool
	free      int64
	clusters  []*modelCluster
}

// forEachStorage runs test for a server and an account with each limit. newStorage returns an empty one.
func forEachStorage(t *testing.T, limits []int64, test func(t *testing.T, newStorage func() *modelStorage)) {
	for _, limit := range limits {
		for _, kind := range []string{"server", "account"} {
			t.Run(fmt.Sprintf("%s with %d MiB", kind, limit/mib), func(t *testing.T) {
				test(t, func() *modelStorage { return &modelStorage{limit: limit, isAccount: kind == "account", free: limit} })
			})
		}
	}
}

// modelCluster creates its streams in a modelStorage.
type modelCluster struct {
	provisioner
	storage *modelStorage
	stores  []string
	sizes   map[string]int64 // by short name

	cannotList bool // Its NATS user has the permissions that Catga generates.
	isStale    bool // The servers have not reported any reservation to their leader.
}

func (s *modelStorage) newCluster(chosen map[string]int64) *modelCluster {
	c := &modelCluster{storage: s, sizes: map[string]int64{}}
	c.Cluster = wire.Cluster(fmt.Sprint("c", len(s.clusters)))
	c.existing = map[string]jetstream.StreamConfig{}
	c.Configure = func(config *jetstream.StreamConfig) {
		named, _ := c.Cluster.LookupStream(config.Name)
		Limits{MaxBytes: chosen[named.Short]}.Apply(config)
	}
	for short := range chosen {
		if named, _ := c.Cluster.LookupStream(short); named.Store != "" {
			c.stores = append(c.stores, named.Name)
		}
	}

	s.clusters = append(s.clusters, c)
	return c
}

func defaultSize(short string) int64 {
	for _, size := range listLayoutSizes() {
		if size.stream.ShortName() == short {
			return size.bytes
		}
	}
	return 0
}

func (c *modelCluster) create(t *testing.T, steps ...step) *modelCluster {
	t.Helper()
	for _, names := range steps {
		var missing []jetstream.StreamConfig
		for _, short := range names {
			named, _ := c.Cluster.LookupStream(short)
			missing = append(missing, jetstream.StreamConfig{Name: named.Name, MaxBytes: defaultSize(short)})
		}

		p := c.plan(missing)
		for i, short := range names {
			config := c.configureStream(missing[i], p)
			if config.MaxBytes > c.storage.free && c.isStale && c.cannotList {
				// Neither source reveals the other stores, so only the refusal does. The node then measures again.
				c.isStale = false
				p = c.plan(missing[i:])
				config = c.configureStream(missing[i], p)
			}

			c.storage.free -= config.MaxBytes
			if c.storage.free < 0 {
				t.Fatalf("%s of %s does not fit with %d bytes after %v", short, c.Cluster, config.MaxBytes, c.sizes)
			}

			c.existing[config.Name] = config
			c.sizes[short] = config.MaxBytes
			named, _ := c.Cluster.LookupStream(short)
			if named.Store != "" && !c.cannotList && !slices.Contains(c.stores, named.Name) {
				c.stores = append(c.stores, named.Name)
			}
		}
	}
	return c
}

func (c *modelCluster) plan(missing []jetstream.StreamConfig) plan {
	q := quotaOf(nil, 1)
	found := c.summarizeStreams(missing, c.stores, q)
	found.hasNeighbors = !c.cannotList && slices.ContainsFunc(c.storage.clusters, func(other *modelCluster) bool {
		return other != c && len(other.sizes) > 0
	})

	free := c.storage.free
	if c.isStale && !c.storage.isAccount {
		free = c.storage.limit
	}
	measured := measurement{isScarce: true, free: free}
	if c.storage.isAccount || free >= sumClaims(found.claims) {
		measured = measurement{isAmple: true}
	}

	q.isLimited = c.storage.isAccount
	q.free = free
	return makePlan(found, q, measured)
}

// smallest returns the smallest size of a stream outside the registry.
func (c *modelCluster) smallest() int64 {
	sizes := maps.Clone(c.sizes)
	for _, short := range listJoinSteps()[0] {
		delete(sizes, short)
	}
	return slices.Min(slices.Collect(maps.Values(sizes)))
}

func TestEverythingFitsInAnyOrder(t *testing.T) {
	natstest.Heavy(t)
	forEachStorage(t, listLimits(), func(t *testing.T, newStorage func() *modelStorage) {
		for i, order := range listOrders() {
			c := newStorage().newCluster(nil)
			c.cannotList = i%2 == 1
			c.isStale = i%3 == 2
			c.create(t, order...)

			if least := min(c.storage.limit/40, smallBytes); c.smallest() < least {
				t.Errorf("order %v gives %v, want at least %d bytes each", order, c.sizes, least)
			}
		}
	})
}

func TestLayoutHasTheSameSizesInAnyOrder(t *testing.T) {
	forEachStorage(t, []int64{256 * mib, 2 << 30, 10 << 30}, func(t *testing.T, newStorage func() *modelStorage) {
		orders := listOrders()
		want := newStorage().newCluster(nil).create(t, orders[0]...).sizes
		for _, order := range orders[1:] {
			got := newStorage().newCluster(nil).create(t, order...).sizes
			for l := range wire.Layout() {
				if short := l.Stream.ShortName(); got[short] != want[short] {
					t.Errorf("order %v gives %s %d bytes, want %d", order, short, got[short], want[short])
				}
			}
		}
	})
}

func TestThreeClustersFit(t *testing.T) {
	natstest.Heavy(t)
	forEachStorage(t, []int64{2 << 30, 10 << 30}, func(t *testing.T, newStorage func() *modelStorage) {
		for _, order := range listOrders() {
			// Each cluster takes this many steps before it is the turn of the next one.
			for _, turn := range []int{1, 2, 5, len(order)} {
				storage := newStorage()
				clusters := []*modelCluster{storage.newCluster(nil), storage.newCluster(nil), storage.newCluster(nil)}
				for steps := range slices.Chunk(order, turn) {
					for _, c := range clusters {
						c.create(t, steps...)
					}
				}

				for _, c := range clusters {
					if least := storage.limit / 1500; c.smallest() < least {
						t.Errorf("order %v in turns of %d gives %s %v, want at least %d bytes each", order, turn, c.Cluster, c.sizes, least)
					}
				}
			}
		}
	})
}

func TestThreeClustersFitWithoutKnowingOfEachOther(t *testing.T) {
	forEachStorage(t, []int64{2 << 30, 10 << 30}, func(t *testing.T, newStorage func() *modelStorage) {
		for _, order := range listOrders() {
			storage := newStorage()
			for range 3 {
				c := storage.newCluster(nil)
				c.cannotList = true
				c.create(t, order...)
			}
		}
	})
}

// A stream of a limited account gets at least an equal share of the free storage, with four shares to spare.
func TestLoneClusterGetsAnEqualShareOfItsAccount(t *testing.T) {
	natstest.Heavy(t)
	for _, limit := range listLimits() {
		for _, order := range listOrders()[:3] {
			storage := &modelStorage{limit: limit, isAccount: true, free: limit}
			got := storage.newCluster(nil).create(t, order...).sizes

			free, missing := limit, int64(len(listLayoutSizes()))
			for _, short := range slices.Concat(order...) {
				if named, _ := wire.Cluster("c").LookupStream(short); named.Store == "" {
					missing--
				}
				want := min(free/(missing+1+spareShares), defaultBytes)
				if size := defaultSize(short); size > 0 {
					want = min(want, size)
				}
				free -= want

				if got[short] < want-1 { // The remainder of a division can go to another stream.
					t.Errorf("limit %d and order %v give %s %d bytes, want %d", limit, order, short, got[short], want)
				}
			}
		}
	}
}

func TestLoneClusterKeepsTheDefaultSizesThatFitItsServer(t *testing.T) {
	for _, tt := range []struct {
		limit             int64
		work, jobs, store int64 // at least, in MiB
	}{
		{256 * mib, 14, 14, 7},
		{2 << 30, 130, 130, 66},
		{4 << 30, 266, 266, 136},
		{7 << 30, 1024, 188, 96},
		{10 << 30, 1024, 529, 271},
		{11 << 30, 1024, 1024, 168},
		{12 << 30, 1024, 1024, 224},
		{13664 * mib, 1024, 1024, 1024},
		{50e9, 1024, 1024, 1024},
	} {
		for _, order := range listOrders() {
			storage := &modelStorage{limit: tt.limit, free: tt.limit}
			got := storage.newCluster(nil).create(t, order...).sizes
			for short, want := range map[string]int64{"work": tt.work, "jobs": tt.jobs, "state.c": tt.store} {
				if got[short] < want*mib {
					t.Errorf("limit %d and order %v give %s %d MiB, want %d", tt.limit, order, short, got[short]/mib, want)
				}
			}
		}
	}
}

func TestFirstStoresKeepTheDefaultSizeBesideAllFeatures(t *testing.T) {
	for limit, want := range map[int64][]int64{12 << 30: {1024, 224, 224}, 13 << 30: {1024, 1024, 336}} {
		for _, order := range listOrders()[:4] {
			storage := &modelStorage{limit: limit, free: limit}
			sizes := storage.newCluster(nil).create(t, order...).sizes

			got := []int64{sizes["state.a"] / mib, sizes["state.b"] / mib, sizes["state.c"] / mib}
			if !slices.Equal(got, want) {
				t.Errorf("limit %d and order %v give the stores %v MiB, want %v", limit, order, got, want)
			}
		}
	}
}

func TestChosenSizeChangesNoOther(t *testing.T) {
	natstest.Heavy(t)
	forEachStorage(t, []int64{512 * mib, 2 << 30, 10 << 30, 50e9}, func(t *testing.T, newStorage func() *modelStorage) {
		for _, order := range listOrders()[:3] {
			usual := newStorage().newCluster(nil).create(t, order...).sizes
			for _, short := range []string{"members", "work", "jobs"} {
				for _, size := range []int64{mib, usual[short] + usual["jobs"]} {
					want := maps.Clone(usual)
					want[short] = size

					got := newStorage().newCluster(map[string]int64{short: size}).create(t, order...).sizes
					if !maps.Equal(got, want) {
						t.Errorf("order %v gives %v, want %v", order, got, want)
					}
				}
			}
		}
	})
}

func TestOthersYieldToAChosenSizeThatExceedsThePlan(t *testing.T) {
	forEachStorage(t, []int64{2 << 30}, func(t *testing.T, newStorage func() *modelStorage) {
		for _, order := range listOrders() {
			for _, short := range []string{"work", "dead", "jobs", "state.c"} {
				c := newStorage().newCluster(map[string]int64{short: 1500 * mib}).create(t, order...)
				if c.smallest() < 12*mib {
					t.Errorf("order %v gives %v, want at least 12 MiB each", order, c.sizes)
				}
			}
		}
	})
}

func TestFurtherStoresFit(t *testing.T) {
	forEachStorage(t, []int64{512 * mib, 10 << 30, 12 << 30, 16 << 30}, func(t *testing.T, newStorage func() *modelStorage) {
		c := newStorage().newCluster(nil).create(t, listOrders()[0]...)
		for i := range 12 {
			c.create(t, step{fmt.Sprint("state.more", i)})
		}
	})
}

func TestPlanFollowsARaisedLimit(t *testing.T) {
	storage := &modelStorage{limit: 512 * mib, free: 512 * mib}
	c := storage.newCluster(nil).create(t, listJoinSteps()...)
	storage.free += 12 << 30

	if got := c.create(t, step{"jobs"}).sizes["jobs"]; got != defaultBytes {
		t.Errorf("jobs has %d bytes, want %d", got, defaultBytes)
	}
}
