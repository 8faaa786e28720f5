package access

import "testing"

func TestAckSubjects(t *testing.T) {
	for _, c := range []struct {
		reply     string
		isGranted bool
	}{
		{"$JS.ACK._.hash.S.c.1.2.3.4.5", true},
		{"$JS.ACK.hub.hash.S.c.1.2.3.4.5.more", true},
		{"$JS.ACK._.hash.OTHER.c.1.2.3.4.5", false},
		{"$JS.ACK.OTHER.c.S.2.3.4.5", false},
		{"_INBOX.a.b.c.S.c.1.2.3.4.5", false},
	} {
		if got := patternCovers(ackV2Pattern("S", "*"), c.reply); got != c.isGranted {
			t.Errorf("%s is granted: %v, want %v", c.reply, got, c.isGranted)
		}
	}
}
