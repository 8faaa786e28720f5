package main

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/catga/catga-go/internal/inspect/statestores"
	"github.com/catga/catga-go/internal/wire"
)

// This file has the format of "state export" and "state import".

const jsonSpace = " \t\r\n"

// recordDocument is a line of an export. The fields in base64 hold the keys and values that a line of JSON would alter.
type recordDocument struct {
	Key         *string         `json:"key"`
	KeyBase64   []byte          `json:"key_base64"`
	Value       json.RawMessage `json:"value"`
	ValueBase64 []byte          `json:"value_base64"`
	Expires     *string         `json:"expires"`

	// These are ignored, so that the output of "state get -o json" can be imported.
	Revision json.RawMessage `json:"revision"`
	Changed  json.RawMessage `json:"changed"`
}

// record is a value to import.
type record struct {
	key     string
	value   []byte    // never nil
	expires time.Time // zero for a permanent value
	line    int
}

// appendRecord appends the line for an entry. It does not use json.Marshal for the value, which would rewrite it.
func appendRecord(line []byte, e statestores.Entry) []byte {
	if utf8.ValidString(e.Key) {
		key, _ := json.Marshal(e.Key) // This cannot fail for a string.
		line = fmt.Appendf(line, `{"key":%s`, key)
	} else {
		line = fmt.Appendf(line, `{"key_base64":%q`, base64.StdEncoding.EncodeToString([]byte(e.Key)))
	}

	if isJSON(e.Value) && bytes.Equal(e.Value, normalizeValue(e.Value)) {
		line = fmt.Appendf(line, `,"value":%s`, e.Value)
	} else {
		line = fmt.Appendf(line, `,"value_base64":%q`, base64.StdEncoding.EncodeToString(e.Value))
	}

	if !e.Expires.IsZero() {
		line = fmt.Appendf(line, `,"expires":%q`, e.Expires.UTC().Format(time.RFC3339Nano))
	}
	return append(line, "}\n"...)
}

// normalizeValue removes the space around valid JSON, and the indentation of a value that spans several lines.
func normalizeValue(value []byte) []byte {
	value = bytes.Trim(value, jsonSpace)
	if !bytes.ContainsAny(value, "\r\n") {
		return value
	}

	var compact bytes.Buffer
	_ = json.Compact(&compact, value) // The value is valid.
	return compact.Bytes()
}

// parseRecords returns the records of a file, sorted by key. The file has a sequence of JSON objects, or one array of them.
func parseRecords(data []byte) ([]record, error) {
	text, err := decodeText(data)
	if err != nil {
		return nil, err
	}

	r := recordReader{text: text, decoder: json.NewDecoder(bytes.NewReader(text)), line: 1}
	r.decoder.DisallowUnknownFields()
	records, err := r.readAll()
	if err != nil {
		return nil, fmt.Errorf("line %d: %w", r.line, err)
	}

	slices.SortFunc(records, func(a, b record) int { return strings.Compare(a.key, b.key) })
	records = slices.CompactFunc(records, func(a, b record) bool {
		return a.key == b.key && bytes.Equal(a.value, b.value) && a.expires.Equal(b.expires)
	})
	for i := 1; i < len(records); i++ {
		if a, b := records[i-1], records[i]; a.key == b.key {
			return nil, fmt.Errorf("line %d: the key %.200q differs from its entry in line %d: remove one of them",
				max(a.line, b.line), a.key, min(a.line, b.line))
		}
	}
	return records, nil
}

// recordReader decodes records, and knows the line on which the current one begins.
type recordReader struct {
	text    []byte
	decoder *json.Decoder
	offset  int // of the current record
	line    int
}

func (r *recordReader) readAll() (records []record, err error) {
	isArray := bytes.HasPrefix(bytes.TrimLeft(r.text, jsonSpace), []byte("["))
	if isArray {
		_, _ = r.decoder.Token() // This is the bracket.
	}

	for r.decoder.More() {
		r.advanceLine()
		var document recordDocument
		if err := r.decoder.Decode(&document); err != nil {
			return nil, explainRecordError(err)
		}

		next, err := document.toRecord()
		if err != nil {
			return nil, err
		}
		next.line = r.line
		records = append(records, next)
	}

	r.advanceLine()
	if isArray {
		if _, err := r.decoder.Token(); err != nil {
			return nil, explainRecordError(err)
		}
		r.advanceLine()
	}
	if _, err := r.decoder.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("invalid JSON: unexpected text after the last entry")
	}
	return records, nil
}

// advanceLine moves to the next text that the decoder has not read, apart from separators.
func (r *recordReader) advanceLine() {
	rest := bytes.TrimLeft(r.text[r.decoder.InputOffset():], jsonSpace+",")
	offset := max(len(r.text)-len(rest), r.offset)
	r.line += bytes.Count(r.text[r.offset:offset], []byte("\n"))
	r.offset = offset
}

func explainRecordError(err error) error {
	const expected = `use an object with "key", "value" and optionally "expires"`
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("invalid JSON: the input ends too early, so it may be truncated")
	}
	if _, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("invalid JSON: %w", err)
	}
	if _, ok := errors.AsType[base64.CorruptInputError](err); ok {
		return err
	}

	wrongType, ok := errors.AsType[*json.UnmarshalTypeError](err)
	switch {
	case !ok:
		return fmt.Errorf("%s: %s", strings.TrimPrefix(err.Error(), "json: "), expected)
	case wrongType.Field == "":
		return fmt.Errorf("the entry is a JSON %s: %s", wrongType.Value, expected)
	}
	return fmt.Errorf("%q is a JSON %s: use a string", wrongType.Field, wrongType.Value)
}

func (d recordDocument) toRecord() (record, error) {
	if !utf8.Valid(d.KeyBase64) { // For such a key, "state get -o json" also prints an approximation.
		d.Key = nil
	}
	if (d.Key == nil) == (d.KeyBase64 == nil) {
		return record{}, errors.New(`the entry needs either "key" or "key_base64"`)
	}
	if (d.Value == nil) == (d.ValueBase64 == nil) {
		return record{}, errors.New(`the entry needs either "value" or "value_base64"`)
	}

	r := record{key: string(d.KeyBase64), value: d.ValueBase64}
	if d.Key != nil {
		r.key = *d.Key
	}
	if d.Value != nil {
		r.value = normalizeValue(d.Value)
	}
	if _, err := wire.Escape("the key", r.key); err != nil {
		return record{}, err
	}

	if d.Expires != nil {
		expires, err := parseExpiry(*d.Expires)
		if err != nil || expires.IsZero() {
			return record{}, fmt.Errorf(`"expires" is %.50q: use a time such as "2030-01-31T12:00:00Z", or omit it`, *d.Expires)
		}
		r.expires = expires
	}
	return r, nil
}

// parseExpiry accepts RFC 3339, also with a space before the time or without the colon in the offset, as databases write it.
func parseExpiry(text string) (time.Time, error) {
	text = strings.Replace(text, " ", "T", 1)
	if expires, err := time.Parse(time.RFC3339, text); err == nil {
		return expires, nil
	}
	return time.Parse("2006-01-02T15:04:05Z0700", text)
}
