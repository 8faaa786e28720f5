package dashboard

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/internal/capacity"
)

// wantAgreement checks that the failed checks of the doctor are exactly the findings of the status.
func wantAgreement(t *testing.T, r *Report, s *State) {
	t.Helper()
	var failed []string
	for _, c := range r.Checks {
		if c.Level != "ok" && c.Name != "Write and read" { // That check is about the inspecting node.
			failed = append(failed, cmp.Or(c.Code, c.Name))
		}
	}
	if got := strings.Join(failed, " "); got != codes(s) {
		t.Errorf("the doctor reports %q, but the status %q", got, codes(s))
	}
}

func TestDoctorUsesTheThresholdOfTheDashboard(t *testing.T) {
	runScene(t, func(s *scene) {
		s.handle("mail-1", cluster.Concurrency(1))
		s.send(10, cluster.Any())
		s.wait(4 * time.Second)
		h := Handler(s.sender, Config{Behind: 2 * time.Second})
		var report Report
		var state State
		for path, document := range map[string]any{"doctor": &report, "state": &state} {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/api/v1/"+path, nil))
			s.must(json.Unmarshal(w.Body.Bytes(), document))
		}
		s.wantText(codes(&state), "kind_behind")
		wantAgreement(s.t, &report, &state)
	})
}

func TestStatusWarnsOfANearlyFullQueue(t *testing.T) {
	runScene(t, func(s *scene) {
		s.must(s.handle("mail-1").Pause("job"))
		_, err := s.sender.Streams().Update(s.t.Context(), "work", cluster.StreamLimits{MaxBytes: 8 << 20})
		s.must(err)
		for range 13 {
			s.must(s.sender.Send(s.t.Context(), cluster.Any(), job{strings.Repeat("x", 512<<10)}))
		}
		check, _, _ := s.diagnose("stream_filling")
		s.wantText(check.Name+check.Fix, "Room", "--max-bytes 16777216")
	})
}

func TestUnderreplicatedStreams(t *testing.T) {
	for _, c := range []struct {
		servers  int
		replicas []int
		want     []string
	}{
		{1, []int{1, 1, 1}, nil},
		{3, []int{3, 3, 3}, nil},
		{5, []int{3, 5, 3}, nil},
		{3, []int{3, 1, 3}, []string{"b"}},
		{3, []int{1, 1, 3}, []string{"a", "b"}},
	} {
		r := capacity.Replication{Servers: make([]capacity.Server, c.servers)}
		for i, n := range c.replicas {
			r.Streams = append(r.Streams, capacity.ReplicaSet{NATSName: "abc"[i : i+1], Wanted: n})
		}
		if got, _ := findUnderreplicated(r); !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
