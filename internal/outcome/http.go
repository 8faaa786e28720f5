package outcome

import (
	"errors"
	"net/http"
)

// statusError attaches an HTTP status code to an error without changing its text or what it wraps.
type statusError struct {
	error
	status int
}

func (e *statusError) Unwrap() error { return e.error }

// WithStatus returns a sentinel error, like errors.New, that HTTPStatus maps to status.
func WithStatus(status int, text string) error { return &statusError{errors.New(text), status} }

// Invalid marks err as caused by input that can never be accepted, such as an empty key, so that HTTPStatus returns
// 400 instead of inviting a retry. The text of err and what it wraps are unchanged. Invalid(nil) is nil.
func Invalid(err error) error { return markStatus(http.StatusBadRequest, err) }

// Conflict is like Invalid for input that contradicts stored data, such as an ID that is in use. The status is 409.
func Conflict(err error) error { return markStatus(http.StatusConflict, err) }

// undecodable is the error for a body that does not fit the type of its handler.
type undecodable struct{ error }

func (e undecodable) Unwrap() error { return e.error }

// Undecodable returns the HandlerError for a body that cannot be decoded.
func Undecodable(err error) error {
	return undecodable{&HandlerError{Code: http.StatusBadRequest, Message: err.Error()}}
}

// IsUndecodable reports whether err comes from Undecodable in this process, rather than from a handler.
func IsUndecodable(err error) bool {
	_, ok := errors.AsType[undecodable](err)
	return ok
}

func markStatus(status int, err error) error {
	if err == nil {
		return nil
	}
	return &statusError{err, status}
}

// HTTPStatus returns the HTTP status code for the error of an operation. Errors that carry no status map to 503.
func HTTPStatus(err error) int {
	if err == nil {
		return http.StatusOK
	}
	if he, ok := errors.AsType[*HandlerError](err); ok {
		if he.Code < 400 || he.Code > 599 { // A failure must not look like a success or a redirect.
			return http.StatusInternalServerError
		}
		return he.Code
	}
	if marked, ok := errors.AsType[*statusError](err); ok {
		return marked.status
	}
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok { // The request body exceeded an http.MaxBytesReader.
		return http.StatusRequestEntityTooLarge
	}
	return http.StatusServiceUnavailable
}
