package jobs

import (
	"encoding/json"
	"reflect"
	"slices"

	"github.com/catga/catga-go/internal/job/jobrecord"
)

const maxCauses, maxCauseBytes = 8, 1 << 10

// storedError stands in for the error of an earlier run, so that a handler which inspects it takes the same branch.
type storedError struct {
	Causes []storedCause `json:"causes"` // the error itself, followed by those that it wraps
	// Times is how often in a row the step has failed like this, if more than once.
	Times int `json:"times,omitempty"`
}

type storedCause struct {
	Type  string          `json:"type"`
	Text  string          `json:"text"`
	Value json.RawMessage `json:"value,omitempty"` // only if it can be decoded to an error with the same text
}

func newStoredError(err error) *storedError {
	if stored, ok := err.(*storedError); ok { //nolint:errorlint // a wrapped one is a new error
		return &storedError{Causes: stored.Causes}
	}
	e := &storedError{}
	for queue := []error{err}; len(queue) > 0 && len(e.Causes) < maxCauses; queue = queue[1:] {
		if queue[0] == nil {
			continue
		}
		cause := describeCause(queue[0])
		cause.Value = encodeError(queue[0])
		e.Causes = append(e.Causes, cause)
		switch wrapper := queue[0].(type) { //nolint:errorlint // this is the walk that errors.As does
		case interface{ Unwrap() error }:
			queue = append(queue, wrapper.Unwrap())
		case interface{ Unwrap() []error }:
			queue = append(queue, wrapper.Unwrap()...)
		}
	}
	return e
}

func describeCause(err error) storedCause {
	return storedCause{Type: reflect.TypeOf(err).String(), Text: jobrecord.Truncate(err.Error(), maxCauseBytes)}
}

// encodeError returns the JSON encoding of err, or nil if that does not preserve it.
func encodeError(err error) (data json.RawMessage) {
	defer func() {
		if recover() != nil { // The decoded copy lacks an unexported field that its Error method needs.
			data = nil
		}
	}()
	data, failure := json.Marshal(err)
	decoded := reflect.New(reflect.TypeOf(err))
	if failure != nil || len(data) > maxCauseBytes || json.Unmarshal(data, decoded.Interface()) != nil {
		return nil
	}
	if copied, ok := decoded.Elem().Interface().(error); !ok || copied.Error() != err.Error() {
		return nil
	}
	return data
}

// Error returns the text of the original error.
func (e *storedError) Error() string { return e.Causes[0].Text }

// Is reports whether the original error wrapped one with the type and the text of target.
func (e *storedError) Is(target error) bool {
	want := describeCause(target)
	return slices.ContainsFunc(e.Causes, func(c storedCause) bool { return c.Type == want.Type && c.Text == want.Text })
}

// As decodes the first wrapped error that has the type to which target points.
func (e *storedError) As(target any) bool {
	want := reflect.TypeOf(target).Elem().String()
	return slices.ContainsFunc(e.Causes, func(c storedCause) bool {
		return c.Type == want && c.Value != nil && json.Unmarshal(c.Value, target) == nil
	})
}
