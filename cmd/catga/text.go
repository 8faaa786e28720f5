package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// readTextFile reads a file and converts it with decodeText.
func readTextFile(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if data, err = decodeText(data); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return data, nil
}

// decodeText converts text to UTF-8 without a byte order mark. It accepts UTF-8, and UTF-16 with a byte order mark,
// which is what Windows PowerShell writes. Other encodings cannot be identified reliably, so they are an error.
func decodeText(data []byte) ([]byte, error) {
	data, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	if err != nil {
		return nil, err
	}

	if bytes.IndexByte(data, 0) >= 0 {
		return nil, errors.New("the encoding is not UTF-8: found NUL bytes, as in UTF-16 or UTF-32; save the text as UTF-8")
	}
	for offset, r := range string(data) {
		if r == utf8.RuneError && !bytes.HasPrefix(data[offset:], []byte("\ufffd")) {
			return nil, fmt.Errorf("the encoding is not UTF-8: invalid byte 0x%02X at %s; save the text as UTF-8",
				data[offset], describePosition(data, offset))
		}
	}
	return data, nil
}

// describePosition returns the line and column of a byte offset, both counted from 1.
func describePosition(text []byte, offset int) string {
	before := text[:offset]
	line := before[bytes.LastIndexByte(before, '\n')+1:]
	return fmt.Sprintf("line %d, column %d", bytes.Count(before, []byte("\n"))+1, utf8.RuneCount(line)+1)
}

// unmarshalJSON is json.Unmarshal with the position of a syntax error. If quote is set, the error also shows the text
// that leads up to the mistake, so the text must not contain secrets.
func unmarshalJSON(text []byte, v any, quote bool) error {
	err := json.Unmarshal(text, v)
	syntax, ok := errors.AsType[*json.SyntaxError](err)
	if !ok {
		return err
	}
	// Offset counts the bytes that were read, including the first byte of the offending character.
	offset := max(int(syntax.Offset)-1, 0)
	for offset > 0 && !utf8.RuneStart(text[offset]) {
		offset--
	}
	if !quote {
		return fmt.Errorf("invalid JSON at %s: %w", describePosition(text, offset), err)
	}
	_, size := utf8.DecodeRune(text[offset:])
	excerpt := []rune(strings.Join(strings.Fields(string(text[:offset+size])), " "))
	return fmt.Errorf("invalid JSON at %s, near `%s`: %w",
		describePosition(text, offset), string(excerpt[max(len(excerpt)-40, 0):]), err)
}

// isJSON reports whether data is JSON. Unlike json.Valid, it rejects strings that are not UTF-8.
func isJSON(data []byte) bool { return utf8.Valid(data) && json.Valid(data) }
