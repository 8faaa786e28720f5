package groupstate

import "testing"

func TestPatterns(t *testing.T) {
	kinds := []string{"order", "order.paid", "order.line.added", "user.paid"}
	want := map[string]string{
		">": "yyyy", "*": "y---", "order": "y---", "order.>": "-yy-", "order.*": "-y--", "*.paid": "-y-y", "order.paid": "-y--",
	}
	for pattern, matches := range want {
		for i, kind := range kinds {
			if got := Matches(pattern, kind); got != (matches[i] == 'y') {
				t.Errorf("Matches(%q, %q) = %v", pattern, kind, got)
			}
			for other := range want {
				if matches[i] == 'y' && (!Matches(Union(pattern, other), kind) || !Matches(Union(other, pattern), kind)) {
					t.Errorf("the union of %q and %q omits %s", pattern, other, kind)
				}
			}
		}
	}
}
