package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/catga/catga-go/internal/inspect/statestores"
)

func TestParseRecordsAcceptsSavedFiles(t *testing.T) {
	t.Parallel()
	const first, second = `{"key":"ä","value":{"N":9007199254740993}}`, `{"key":"b","value":null,"expires":"2030-01-31T13:00:00+01:00"}`
	const want = `ä={"N":9007199254740993} b=null until 1896091200 `
	wide, err := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+first+"\r\n"+second+"\r\n")))
	if err != nil {
		t.Fatal(err)
	}

	for name, text := range map[string]string{
		"lines":              first + "\n" + second + "\n",
		"no final break":     first + "\n" + second,
		"CRLF":               first + "\r\n" + second + "\r\n",
		"byte order mark":    "\ufeff" + first + "\n" + second,
		"UTF-16":             string(wide),
		"empty lines":        "\n" + first + "\n \n\n" + second + "\n\n",
		"repeated line":      first + "\n" + second + "\n" + first,
		"time of a database": first + strings.NewReplacer("T13", " 13", "+01:00", "+0100").Replace(second),
		"array":              " [" + first + "," + second + "]\n",
		"indented array":     "[\n{\n \"key\": \"ä\",\n \"value\": {\r\n  \"N\": 9007199254740993\n }\n},\n" + second + "\n]",
	} {
		records, err := parseRecords([]byte(text))
		if err != nil || len(records) != 2 {
			t.Fatalf("%s: got %d records (%v), want 2", name, len(records), err)
		}
		b, a := records[0], records[1]
		if got := fmt.Sprintf("%s=%s %s=%s until %d ", a.key, a.value, b.key, b.value, b.expires.Unix()); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

func TestParseRecordsNamesTheBadLine(t *testing.T) {
	t.Parallel()
	const good = `{"key":"a","value":1}`
	for bad, want := range map[string]string{
		`{"key":"b","value":}`:               "invalid JSON",
		`{"key":"b","value":{"N":1`:          "truncated",
		`{"key":"b","value":1` + "\n" + good: "invalid JSON",
		`}`:                                  "invalid JSON",
		`{"key":"b"}`:                        `"value"`,
		`{"value":1}`:                        `"key"`,
		`null`:                               `"key"`,
		`17`:                                 "the entry is a JSON number",
		`{"key":17,"value":1}`:               `"key" is a JSON number`,
		`{"key":"","value":1}`:               "the key is empty",
		`{"key":"b","value":1,"expiry":"x"}`: `unknown field "expiry"`,
		`{"key":"b","value":1,"expires":"1/2/30"}`:  "use a time",
		`{"key":"b","value_base64":"?"}`:            "base64",
		`{"key":"b","value":1,"value_base64":"MQ"}`: "base64",
		`{"key":"a","value":2}`:                     "its entry in line 1",
		"{\"key\":\"\xe4\",\"value\":1}":            "not UTF-8",
	} {
		_, err := parseRecords([]byte(good + "\r\n\r\n" + bad))
		if err == nil || !strings.Contains(err.Error(), "line 3") || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got the error %v, want one with line 3 and %s", bad, err, want)
		}
	}

	for _, array := range []string{"[\n" + good + ",\n{}]", "[\n" + good + "\n", "[\n" + good + "]\n" + good, "[\n" + good + ",\n]"} {
		if _, err := parseRecords([]byte(array)); err == nil || !strings.Contains(err.Error(), "line 3") {
			t.Errorf("%q: got the error %v, want one with line 3", array, err)
		}
	}
}

func TestRecordsRoundTrip(t *testing.T) {
	t.Parallel()
	for key, value := range map[string]string{
		"a":           `{"b": 18446744073709551615, "a":"<\u00e4>", "a":1.50}`,
		"\xff\x00":    "{\n}",
		" \"\n\ufffd": "",
		".":           "\"\xff\"",
		"*":           ` [{"key":"a","value":1}]`,
	} {
		e := statestores.Entry{Key: key, Value: []byte(value), Expires: time.Unix(2e9, 1)}
		line := appendRecord(nil, e)
		got, err := parseRecords(line)
		if err != nil || len(got) != 1 || bytes.Count(line, []byte("\n")) != 1 {
			t.Fatalf("parseRecords(%q) = %v, %v, want one record from one line", line, got, err)
		}
		if r := got[0]; r.key != key || r.value == nil || string(r.value) != value || !r.expires.Equal(e.Expires) {
			t.Errorf("parseRecords(%q) = %+v, want %+v", line, r, e)
		}
	}
}
