package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// requestTimeout bounds a single request. Requests during a leader election get no response.
	requestTimeout = 2 * time.Second
	retryDelay     = 50 * time.Millisecond

	codeUnavailable = 503
	codeInFlight    = 10202 // Another server is being removed.
	codeNotMember   = 10044
)

// apiError is an error response of the JetStream API.
type apiError struct {
	Code        int    `json:"code"`
	ErrCode     int    `json:"err_code"`
	Description string `json:"description"`
}

func (e *apiError) Error() string { return fmt.Sprintf("%s (%d)", e.Description, e.ErrCode) }

// requestJSON sends a JSON request and decodes the response into answer. Both request and answer may be nil.
func requestJSON(ctx context.Context, nc *nats.Conn, subject string, request, answer any) error {
	return requestJSONTimeout(ctx, nc, requestTimeout, subject, request, answer)
}

func requestJSONTimeout(ctx context.Context, nc *nats.Conn, limit time.Duration, subject string, request, answer any) error {
	var body []byte
	if request != nil {
		var err error
		if body, err = json.Marshal(request); err != nil {
			return err
		}
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	msg, err := nc.RequestWithContext(limited, subject, body)
	if err != nil {
		return explainTimeout(ctx, subject, err)
	}
	return decodeResponse(msg.Data, answer)
}

// timeoutError reports a request that reached its own timeout.
type timeoutError struct {
	subject string
	err     error
}

func (s *timeoutError) Error() string {
	return fmt.Sprintf("NATS has not answered %s in time: more than half of its servers must be online", s.subject)
}
func (s *timeoutError) Unwrap() error { return s.err }

// explainTimeout returns a timeoutError if err comes from the request's own timeout rather than from ctx, and otherwise
// err.
func explainTimeout(ctx context.Context, subject string, err error) error {
	if ctx.Err() == nil && (errors.Is(err, context.DeadlineExceeded) || errors.Is(err, nats.ErrTimeout)) {
		return &timeoutError{subject, err}
	}
	return err
}

func decodeResponse(data []byte, answer any) error {
	var refused struct {
		Error *apiError `json:"error"`
	}
	if err := json.Unmarshal(data, &refused); err != nil {
		return err
	}
	if refused.Error != nil {
		return refused.Error
	}
	if answer == nil {
		return nil
	}
	return json.Unmarshal(data, answer)
}

// isTemporary reports whether a request that failed with err can succeed later.
func isTemporary(err error) bool {
	if api, ok := errors.AsType[*apiError](err); ok {
		return api.ErrCode == codeInFlight || api.Code == codeUnavailable
	}
	return errors.Is(err, nats.ErrNoResponders) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, nats.ErrTimeout)
}
