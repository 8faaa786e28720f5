package deadletters

import (
	"net/http"
	"testing"

	"github.com/catga/catga-go/internal/outcome"
)

// A limit that was computed as "quota - used" can turn negative, and must not select all dead letters then.
func TestNegativeLimitIsRejected(t *testing.T) {
	var letters Letters // without a connection, so the limit must be checked before anything is read
	_, dropErr := letters.DropAll(t.Context(), Filter{Limit: -1})
	_, replayErr := letters.ReplayAll(t.Context(), Filter{Limit: -1})
	for _, err := range []error{dropErr, replayErr} {
		if outcome.HTTPStatus(err) != http.StatusBadRequest {
			t.Errorf("the error is %v", err)
		}
	}
}
