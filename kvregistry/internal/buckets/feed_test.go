package buckets

import "testing"

func TestLockGetsASubscriptionUnlessManyAreFollowed(t *testing.T) {
	for onWildcard, want := range map[int]string{1: "new.*", maxLockSubscriptions: ">"} {
		f := lockFeed{subs: map[string]*lockSubscription{"old.*": {locks: 1}, ">": {locks: onWildcard}}}
		if got := f.choosePattern("new"); got != want {
			t.Errorf("choosePattern() = %q beside %d locks on the wildcard, want %q", got, onWildcard, want)
		}
	}
}
