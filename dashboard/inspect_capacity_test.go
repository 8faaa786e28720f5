package dashboard

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/natstest"
	"github.com/catga/catga-go/internal/wire"
)

func TestFullStreamIsAFinding(t *testing.T) {
	s := newShop(t)
	close(s.free)
	i := Inspect(s.a)
	js, err := jetstream.New(s.a.Conn())
	if err != nil {
		t.Fatal(err)
	}
	work, err := js.Stream(t.Context(), wire.Cluster(s.a.Cluster()).Stream(wire.Work))
	if err != nil {
		t.Fatal(err)
	}
	config := work.CachedInfo().Config
	small := config
	small.MaxBytes = 100 // The stream is empty, but too small for any message.
	_, err = js.UpdateStream(t.Context(), small)
	if err := errors.Join(err, s.a.Send(t.Context(), cluster.Any(), job{}, cluster.After(time.Millisecond))); err != nil {
		t.Fatal(err)
	}
	d := s.state(t, i, "the blocked message is reported", func(d *State) bool { return codes(d) == "stream_full" })
	if f := d.FullStreams; len(f) != 1 || f[0].Name != config.Name || !f[0].Blocking {
		t.Errorf("the full streams are %+v", f)
	}
	if _, err := js.UpdateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	s.state(t, i, "everything is fine again", func(d *State) bool { return len(d.Findings) == 0 })
}

func TestIsOutOfSpace(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		stream      wire.Stream
		discard     string
		used, limit int64
		want        bool
	}{
		{wire.Work, "new", 900 * mib, 1000 * mib, false},
		{wire.Work, "new", 960 * mib, 1000 * mib, true},
		{wire.Work, "new", 0, mib, false},
		{wire.Work, "new", 3*mib + 1, 4 * mib, true},
		{wire.Work, "new", mib, -1, false},
		{wire.Later, "old", 127 * mib, 256 * mib, true},
		{wire.Topics, "old", mib, mib, false},
	} {
		var s streamInfo
		s.Config.Discard, s.Config.MaxBytes, s.State.Bytes = c.discard, c.limit, c.used
		if got := s.isOutOfSpace(c.stream, mib); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestFullMailboxIsAFinding(t *testing.T) {
	s := &State{Nodes: map[string]Node{"n1": {State: "online", Mail: 10_000}, "n2": {State: "online", Mail: 9999}}}
	s.Complete(0)
	if codes(s) != "mailbox_full" || !strings.Contains(suggestFix(s.Findings[0], nil), "catga nodes n1") {
		t.Errorf("the findings are %+v", s.Findings)
	}
}

func TestWaitingBroadcastsAreAFinding(t *testing.T) {
	s := &State{Nodes: map[string]Node{"n1": {State: "online"}, "n2": {State: "online"}}, evidence: &evidence{}}
	s.evidence.overview.Broadcasts = map[string]int{"n1": 10_000, "n2": 9999}
	if got := mailboxFindings(s); len(got) != 1 || got[0].Code != "broadcasts_behind" || got[0].Node != "n1" {
		t.Errorf("the findings are %+v", got)
	}
	s.evidence.overview.Broadcasts["n2"] = 20_000
	if got := mailboxFindings(s); len(got) != 2 || got[0].Level != "warn" || got[1].Level != "bad" {
		t.Errorf("the findings are %+v", got)
	}
}

func TestGrowingStreamIsReportedWithAnEstimate(t *testing.T) {
	natstest.Heavy(t)
	runScene(t, func(s *scene) {
		_, err := s.sender.Streams().Update(s.t.Context(), "work", cluster.StreamLimits{MaxBytes: 8 << 20})
		s.must(err)
		s.must(s.handle("worker-1").Leave(s.t.Context()))
		for range 11 {
			s.must(s.sender.Send(s.t.Context(), cluster.Any(), job{Text: strings.Repeat("x", 256<<10)}))
			s.wait(time.Minute)
		}
		check, finding, _ := s.diagnose("stream_full_soon")
		s.wantText(finding.Title, "catga_test_WORK will be full in about 21")
		s.wantText(check.Fix, "catga streams set catga_test_WORK --max-bytes 16777216")
		s.wantText(scrape(s.sender), `catga_stream_limit_bytes{stream="work"} 8.388608e+06`, `catga_stream_bytes{stream="work"} 2.88`)
	})
}
