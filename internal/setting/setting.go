// Package setting cleans up configuration values as people, editors and env files write them.
package setting

import (
	"cmp"
	"errors"
	"strings"
	"unicode"
)

// wrappingChars lists characters that files and tools put around a value: a byte order mark, and the quotes of an env file or
// a word processor.
const wrappingChars = "\ufeff\"'“”‘’"

func isWrappingChar(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(wrappingChars, r) }

// Clean strips surrounding white space, line breaks, quotes and byte order marks from a value.
func Clean(value string) string { return strings.TrimFunc(value, isWrappingChar) }

// List splits comma-separated lists into cleaned values and drops the empty ones.
func List(lists ...string) []string {
	var values []string
	for value := range strings.SplitSeq(strings.Join(lists, ","), ",") {
		if value = Clean(value); value != "" {
			values = append(values, value)
		}
	}
	return values
}

// These errors describe the problem without revealing the secret.
var (
	errWrappedSecret = errors.New("has white space or quotes around it: remove them on all machines")
	errLineBreak     = errors.New("has a line break (CR or LF) in it, as a file with Windows line endings or a final newline " +
		"leaves it: remove it on all machines")
)

// CheckSecret returns an error if a secret is quoted, has a line break, or begins or ends with white space.
// Secrets are not cleaned silently, because another machine may use the value verbatim.
func CheckSecret(secret string) error {
	if strings.ContainsAny(secret, "\r\n") {
		return errLineBreak
	}
	first, last := secret[:min(1, len(secret))], secret[max(0, len(secret)-1):]
	quoted := len(secret) > 1 && first == last && strings.Contains(`"'`, first)
	if quoted || strings.TrimFunc(secret, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' }) != secret {
		return errWrappedSecret
	}
	return nil
}

// CheckUnspacedSecret returns an error if a secret has white space or one of the characters in forbidden. It accepts quotes,
// which work if all machines have them.
func CheckUnspacedSecret(secret, forbidden string) error {
	switch {
	case strings.ContainsAny(secret, " \t\r\n"):
		return cmp.Or(CheckSecret(secret), errors.New("contains a space or a tab"))
	case strings.ContainsAny(secret, forbidden):
		return errors.New("contains one of " + strings.Join(strings.Split(forbidden, ""), " ") + " and cannot be used in a URL")
	}
	return nil
}
