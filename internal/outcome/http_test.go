package outcome

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
)

func TestMarkedErrorsKeepTheirTextAndIdentity(t *testing.T) {
	cause := errors.New("the key is empty")
	for status, mark := range map[int]func(error) error{http.StatusBadRequest: Invalid, http.StatusConflict: Conflict} {
		err := fmt.Errorf("send: %w", NotDelivered(mark(cause)))
		if HTTPStatus(err) != status || !errors.Is(err, cause) || err.Error() != "send: not delivered: the key is empty" {
			t.Errorf("got status %d and %q, want status %d", HTTPStatus(err), err, status)
		}
		if err := mark(nil); err != nil {
			t.Errorf("marking nil returned %v", err)
		}
	}
}
