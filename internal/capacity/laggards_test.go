package capacity

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func TestOutageNamesTheServerThatBlocksAnElection(t *testing.T) {
	reply := func(server, leader string, last int) (r replicasReply) {
		text := fmt.Sprintf(`{"server":{"name":%q},"data":{"stream_detail":[{"name":"S","state":{"last_seq":%d},`+
			`"cluster":{"leader":%q,"replicas":[{},{},{}]}}]}}`, server, last, leader)
		if err := json.Unmarshal([]byte(text), &r); err != nil {
			t.Fatal(err)
		}
		return r
	}
	for name, c := range map[string]struct {
		replies []replicasReply
		want    string
	}{
		"one is behind":       {[]replicasReply{reply("a", "", 9), reply("b", "", 2)}, "S has no leader, and its copy is behind on b."},
		"a leader is known":   {[]replicasReply{reply("a", "a", 9), reply("b", "", 2)}, ""},
		"they are level":      {[]replicasReply{reply("a", "", 9), reply("b", "", 9)}, ""},
		"only one has spoken": {[]replicasReply{reply("b", "", 2)}, ""},
	} {
		s := symptoms{
			running:   map[string]bool{"a": true, "b": true},
			groups:    map[string]map[string]bool{"S": {"a": true, "b": true, "c": true}},
			elections: elections{},
		}
		for _, r := range c.replies {
			s.elections.add(r)
		}

		got := s.judge()
		isNamed := got != nil && got.Code == StreamUnavailable && strings.HasPrefix(got.Detail, c.want)
		if isNamed != (c.want != "") {
			t.Errorf("%s: judge() = %+v, want the detail %q", name, got, c.want)
		}
	}
}
