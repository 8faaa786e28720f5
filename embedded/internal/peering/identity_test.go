package peering

import (
	"testing"

	"github.com/catga/catga-go/embedded/internal/monitor"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

func TestJudgeIdentity(t *testing.T) {
	choosing, a, b := identityReport{IsChoosing: true}, identityReport{ClusterID: "a"}, identityReport{ClusterID: "b"}
	for name, c := range map[string]struct {
		reports   []identityReport
		id        string
		mayChoose bool
	}{
		"new cluster":       {[]identityReport{choosing, {}, {}}, "", true},
		"a voter is silent": {[]identityReport{choosing, {}}, "", false},
		"two leaders":       {[]identityReport{choosing, choosing, {}}, "", false},
		"one knows it":      {[]identityReport{choosing, a}, "a", false},
		"two clusters":      {[]identityReport{choosing, a, b}, "", false},
	} {
		var reports []monitor.Report[identityReport]
		for _, r := range c.reports {
			reports = append(reports, monitor.Report[identityReport]{Data: r})
		}
		if id, mayChoose := judgeIdentity(reports, 3); id != c.id || mayChoose != c.mayChoose {
			t.Errorf("%s: %q, %v", name, id, mayChoose)
		}
	}
}
