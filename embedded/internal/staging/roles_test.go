package staging

import (
	"errors"
	"testing"

	"github.com/catga/catga-go/embedded/internal/failure"
	"github.com/catga/catga-go/internal/natstest"
)

func TestMain(m *testing.M) { natstest.Main(m) }

func TestGrowthDecisions(t *testing.T) {
	roles := map[rune]peerState{ // An uppercase letter has data.
		's': {role: roleSource}, 'r': {role: roleReceiver}, 'R': {role: roleReceiver, hasData: true}, 'm': {}, 'M': {hasData: true},
	}
	for letters, want := range map[string]string{ // The first server decides.
		"srr": "go", "sRR": "go", "sr": "wait", "srm": "wait", "ss": "fail", "sM": "fail",
		"RsR": "wait", "RR": "wait", "RM": "go", "rM": "go", "rrr": "go", "rmm": "go", "rm": "wait", "rRR": "fail", "rss": "fail",
		"mmm": "go", "MM": "go", "MMR": "wait", "msm": "fail", "MMs": "go",
	} {
		var peers survey
		for _, letter := range letters {
			peers = append(peers, roles[letter])
		}
		reason, err := judgeAsMember(peers, !peers[0].hasData)
		switch peers[0].role {
		case roleSource:
			reason, err = judgeAsSource(peers, 3)
		case roleReceiver:
			var v verdict
			v, err = judgeAsReceiver(peers, 3, false)
			reason = v.reason
		}
		if errors.Is(err, failure.ErrDirMode) != (want == "fail") || (reason != "") != (want == "wait") {
			t.Errorf("%s: %q, %v, want %s", letters, reason, err, want)
		}
	}
}
