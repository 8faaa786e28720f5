package capacity

import (
	"strings"
	"testing"
)

func TestOutages(t *testing.T) {
	set := func(names string) map[string]bool {
		all := map[string]bool{}
		for name := range strings.FieldsSeq(names) {
			all[name] = true
		}
		return all
	}
	for name, c := range map[string]struct {
		running, stopped, group string
		hasNoLeader             bool
		want                    string
	}{
		"a healthy cluster":          {"a b c", "", "a b c", false, ""},
		"one of three is down":       {"a b", "", "a b c", false, ""},
		"two of three are down":      {"a", "", "a b c", false, "2 of 3 servers are down or cut off from a: b and c."},
		"half of four are down":      {"a d", "", "a b c", true, "2 of 4 servers"},
		"two of five had one stream": {"a d e", "", "a b c", false, "2 of its 3 replicas"},
		"the others are unknown":     {"a", "", "", true, "no other server is known to be up."},
		"nobody wins the election":   {"a b", "", "a b c", true, "although a and b respond. There is no response from c."},
		"JetStream is off":           {"a", "a", "", false, "JetStream is not running on NATS server a."},
	} {
		s := symptoms{own: "a", running: set(c.running), stopped: set(c.stopped), hasNoLeader: c.hasNoLeader}
		s.groups = map[string]map[string]bool{"work": set(c.group)}
		got := ""
		if o := s.judge(); o != nil {
			got = o.Error()
		}
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestSilenceIsAnOutageOnlyIfNothingIsAnswered(t *testing.T) {
	for timeouts, want := range []bool{false, false, true} {
		s := symptoms{running: map[string]bool{"a": true}, requests: 2, timeouts: timeouts}
		if o := s.judge(); (o != nil) != want {
			t.Errorf("after %d timeouts, got %v", timeouts, o)
		}
	}
}

func TestSilentFollowerIsStalledOnlyIfItRuns(t *testing.T) {
	s := symptoms{running: map[string]bool{"a": true, "b": true}, silent: map[string]bool{"c": true}, hasLeaderElsewhere: true}
	if o := s.judge(); o != nil {
		t.Errorf("a server that is down explains no timeout, but got %v", o)
	}
	s.running["c"] = true
	if o := s.judge(); o == nil || o.Code != ServerStalled || o.Server != "c" {
		t.Errorf("got %v", o)
	}
}
