package main

import (
	"errors"
	"strings"
)

// confinedError is an error with a text that is safe to print.
type confinedError struct {
	error
	text string
}

func (e confinedError) Error() string { return e.text }
func (e confinedError) Unwrap() error { return e.error }

// confineLines returns an error whose only line breaks are those between joined errors. The error of a handler could
// otherwise forge a line of the output.
func confineLines(err error) error {
	if err == nil {
		return nil
	}
	return confinedError{err, strings.Join(splitError(err), "\n")}
}

// splitError returns one sanitized line for each error that err joins.
func splitError(err error) (lines []string) {
	text := err.Error()
	if inner := errors.Unwrap(err); inner != nil {
		if prefix, ok := strings.CutSuffix(text, inner.Error()); ok {
			lines = splitError(inner)
			lines[0] = sanitize(prefix) + lines[0]
			return lines
		}
	}
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		if all := errors.Join(joined.Unwrap()...); all != nil && all.Error() == text {
			for _, one := range joined.Unwrap() {
				if one != nil {
					lines = append(lines, splitError(one)...)
				}
			}
			return lines
		}
	}
	return []string{sanitize(text)}
}
