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
	// requestLimit bounds one request. During an election nobody answers.
	requestLimit  = 2 * time.Second
	electionLimit = 10 * time.Second
	retryPause    = 50 * time.Millisecond

	codeUnavailable = 503
	codeInFlight    = 10202 // another server is being removed
	codeNotMember   = 10044
)

// apiError is an error of the JetStream API.
type apiError struct {
	Code        int    `json:"code"`
	ErrCode     int    `json:"err_code"`
	Description string `json:"description"`
}

func (e *apiError) Error() string { return fmt.Sprintf("%s (%d)", e.Description, e.ErrCode) }

// ask sends a request to a server and decodes the answer. A nil request has no body, a nil answer is
// not needed.
func ask(ctx context.Context, nc *nats.Conn, subject string, request, answer any) error {
	return askWithin(ctx, nc, requestLimit, subject, request, answer)
}

func askWithin(ctx context.Context, nc *nats.Conn, limit time.Duration, subject string, request, answer any) error {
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
		return noAnswer(ctx, subject, err)
	}
	return decode(msg.Data, answer)
}

// insist repeats a request that nobody has answered, for as long as an election can take.
func insist(ctx context.Context, nc *nats.Conn, subject string, request, answer any) error {
	return insistWithin(ctx, nc, requestLimit, subject, request, answer)
}

// insistWithin is insist with another limit for each answer.
func insistWithin(ctx context.Context, nc *nats.Conn, limit time.Duration, subject string, request, answer any) error {
	for end := time.Now().Add(electionLimit + limit - requestLimit); ; {
		err := askWithin(ctx, nc, limit, subject, request, answer)
		if err == nil || !temporary(err) || time.Now().After(end) || wait(ctx, retryPause) != nil {
			return err
		}
	}
}

// silence is the error if a request has a limit of its own, and nobody answers in time.
type silence struct {
	subject string
	err     error
}

func (s *silence) Error() string {
	return fmt.Sprintf("NATS has not answered %s in time: more than half of its servers must be online", s.subject)
}
func (s *silence) Unwrap() error { return s.err }

// noAnswer names the request if err comes from its own limit, not from ctx.
func noAnswer(ctx context.Context, subject string, err error) error {
	if ctx.Err() == nil && (errors.Is(err, context.DeadlineExceeded) || errors.Is(err, nats.ErrTimeout)) {
		return &silence{subject, err}
	}
	return err
}

func decode(data []byte, answer any) error {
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

// temporary reports whether the same request can succeed later.
func temporary(err error) bool {
	if api, ok := errors.AsType[*apiError](err); ok {
		return api.ErrCode == codeInFlight || api.Code == codeUnavailable
	}
	return errors.Is(err, nats.ErrNoResponders) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, nats.ErrTimeout)
}

// wait waits for d, or returns the error of ctx.
func wait(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
