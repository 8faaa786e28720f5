package main

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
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
	var err error
	switch {
	case bytes.HasPrefix(data, []byte{0xff, 0xfe}):
		data, err = decodeUTF16(data, binary.LittleEndian)
	case bytes.HasPrefix(data, []byte{0xfe, 0xff}):
		data, err = decodeUTF16(data, binary.BigEndian)
	}
	if err != nil {
		return nil, err
	}
	data = bytes.TrimPrefix(data, []byte("\ufeff"))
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

func decodeUTF16(data []byte, order binary.ByteOrder) ([]byte, error) {
	errInvalid := errors.New("the UTF-16 encoding is damaged; save the text as UTF-8")
	if len(data)%2 != 0 {
		return nil, errInvalid
	}
	var text []byte
	for ; len(data) > 0; data = data[2:] {
		r := rune(order.Uint16(data))
		if utf16.IsSurrogate(r) {
			if data = data[2:]; len(data) == 0 {
				return nil, errInvalid
			}
			if r = utf16.DecodeRune(r, rune(order.Uint16(data))); r == utf8.RuneError {
				return nil, errInvalid
			}
		}
		text = utf8.AppendRune(text, r)
	}
	return text, nil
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
