package wire

import "testing"

// shop is a variable so that the compiler cannot compute the names in advance.
var shop = Cluster("shop")

// TestNamesNeverChange covers the names that leave no trace in a stream, which the golden files therefore miss.
func TestNamesNeverChange(t *testing.T) {
	probeStream, probeSubject := ReadinessProbe("nats-1")
	for _, c := range [][2]string{
		{shop.CallSubject("a.b"), "catga.shop.call.any.a.b"},
		{shop.PartitionSubject(KeyedFeed, 3), "catga.shop.keyed.3"},
		{shop.PartitionSubject(Checkpoint, 3), "catga.shop.keys.3"},
		{shop.LocalCheckpointSubject(3), "catga.shop.keys.3.here"},
		{shop.LastTickSubject("daily"), "catga.shop.later.cron.daily.ended"},
		{shop.TouchSubject(Work, "w:a"), "catga.shop.touch.WORK.w:a"},
		{shop.OutboxSubject("db"), "catga.shop.touch.sqltx.db"},
		{ChosenTarget("n").Destination("a.b"), "node.n.-.a.b"},
		{ChosenTarget("n").DeduplicationScope("a.b", "zone=x"), "node.-.a.bzone=x"},
		{NodeTarget("n").DeduplicationScope("a.b", ""), "node.n.a.b"},
		{KeyTarget("ann").DeduplicationScope("a.b", ""), "key.0.a.b"},
		{TopicTarget("t").DeduplicationScope("a.b", ""), "topic.t"},
		{PartitionLock(3), "catga.keys.3"},
		{ScheduleLock("daily"), "catga.schedule.daily"},
		{probeStream, "CATGA_START_nats-1"},
		{probeSubject, "catga.start.nats-1"},
		{QueueGroup, "catga"},
		{RemoveServerSubject, "catga-serve.remove"},
		{HeaderVersion, "Catga-Version"},
		{HeaderSelect, "Catga-Select"},
		{HeaderExcept, "Catga-Except"},
		{HeaderFailures, "Catga-Failures"},
		{HeaderDeliveries, "Catga-Deliveries"},
		{HeaderDeadStack, "Catga-Dead-Stack"},
		{HeaderJobAgain, "Job-Again"},
		{HeaderCall, "Catga-Call"},
		{HeaderMemory, "Catga-Memory"},
		{HeaderBy, "Catga-By"},
		{ServiceIncarnation, "catga.incarnation"},
		{ServiceToken, "catga.token"},
		{ServiceState, "catga.state"},
		{ServiceEndpoint, "catga.endpoint"},
	} {
		if c[0] != c[1] {
			t.Errorf("got %s, want %s", c[0], c[1])
		}
	}
}

func TestParsingInvertsBuilding(t *testing.T) {
	for _, to := range []Target{AnyNode, AllNodes, NodeTarget("n"), NodeTarget("-"), ChosenTarget("n"), KeyTarget("ann")} {
		due := shop.Subject(Due, to.Destination("a.b"))
		if got, kind := ParseDestination(shop.Destination(due)); got != to || kind != "a.b" {
			t.Errorf("%s is parsed as %q and %q", due, got, kind)
		}
	}
	for l := range Layout() {
		// The name of a cluster can look like a part of a stream's name.
		const tricky = Cluster("catga_x_WORK")
		if c, got, ok := ParseStream(tricky.Stream(l.Stream)); !ok || c != tricky || got.Stream != l.Stream {
			t.Errorf("%s is parsed as %q, %q, %v", tricky.Stream(l.Stream), c, got.Stream, ok)
		}
		for _, f := range l.families {
			if got := shop.StreamOf(shop.Subject(f, "x")); got != shop.Stream(l.Stream) {
				t.Errorf("family %s is stored in %q", f, got)
			}
		}
	}
	if _, _, ok := ParseStream("KV_sessions"); ok {
		t.Error("a user's bucket is taken for one of a cluster")
	}
	if got := shop.Relative("catga.shop2.work.a"); got != "catga.shop2.work.a" {
		t.Errorf("the subject of another cluster becomes %q", got)
	}
}

var sink string

// TestAllocations: building a name on the path of a message costs one allocation, and parsing it costs none.
func TestAllocations(t *testing.T) {
	kind := "order.place.with.a.name.too.long.for.a.stack.buffer"
	work, keyed := AnyNode.Destination(kind), KeyTarget("ann").Destination(kind)
	subject := shop.Absolute(work)
	for name, c := range map[string]struct {
		want float64
		call func()
	}{
		"Subject":             {1, func() { sink = shop.Subject(TopicLog, kind) }},
		"KeySubject":          {1, func() { sink = shop.KeySubject(Jobs, kind) }},
		"Stream":              {1, func() { sink = shop.Stream(Later) }},
		"PartitionSubject":    {1, func() { sink = shop.PartitionSubject(Keyed, 3) }},
		"LocalCheckpoint":     {1, func() { sink = shop.LocalCheckpointSubject(3) }},
		"TouchSubject":        {1, func() { sink = shop.TouchSubject(Work, kind) }},
		"Target.Destination":  {1, func() { sink = AnyNode.Destination(kind) }},
		"KeyTarget":           {1, func() { sink = string(KeyTarget("ann")) }},
		"DestinationSubject":  {1, func() { sink = shop.DestinationSubject(work) }},
		"subject with a key":  {1, func() { sink = shop.DestinationSubject(keyed) }},
		"ParseSubject":        {0, func() { _, sink = shop.ParseSubject(subject) }},
		"Cluster.Destination": {0, func() { sink = shop.Destination(subject) }},
		"ParseDestination":    {0, func() { _, sink = ParseDestination(work) }},
	} {
		if got := testing.AllocsPerRun(100, c.call); got > c.want {
			t.Errorf("%s: %v allocations, want %v", name, got, c.want)
		}
	}
}
