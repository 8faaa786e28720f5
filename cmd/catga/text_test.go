package main

import (
	"encoding/binary"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

// encodeUTF16 encodes text with a byte order mark, as Windows PowerShell does when it redirects output.
func encodeUTF16(order binary.AppendByteOrder, text string) string {
	var data []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		data = order.AppendUint16(data, unit)
	}
	return string(data)
}

func TestReadMessage(t *testing.T) {
	const message = "{\"Name\":\"Köln 😀 \ufffd\",\"ID\":9007199254740993}\r\n"
	little := encodeUTF16(binary.LittleEndian, message)
	for name, c := range map[string]struct{ input, wantErr string }{
		"UTF-8":               {message, ""},
		"byte order mark":     {"\ufeff" + message, ""},
		"UTF-16LE":            {little, ""},
		"UTF-16BE":            {encodeUTF16(binary.BigEndian, message), ""},
		"UTF-16, no mark":     {little[2:], "not UTF-8"},
		"UTF-16, odd length":  {little[:len(little)-1], "invalid JSON"},
		"UTF-16, half a pair": {"\xff\xfe\x3d\xd8", "invalid JSON"},
		"UTF-32":              {"\xff\xfe\x00\x001\x00\x00\x00", "not UTF-8"},
		"Windows-1252":        {"{\r\n\"Name\":\"K\xf6ln\"}", "invalid byte 0xF6 at line 2, column 10"},
		"empty":               {"\ufeff\r\n", "the message is empty"},
		"trailing comma": {
			`{"Note": "` + strings.Repeat("x", 200) + "\",\n" + `"Tags": ["ä", "fragile",]}`,
			`line 2, column 25, near ` + "`" + strings.Repeat("x", 12) + `", "Tags": ["ä", "fragile",]` + "`",
		},
		"typographic quotes": {`{“a”: 1}`, "line 1, column 2, near `{“`"},
		"truncated":          {`{"a": "ä`, "unexpected end"},
		"two messages":       {"{}\n{}", "line 2, column 1"},
	} {
		root := newRoot()
		root.SetIn(strings.NewReader(c.input))
		m, err := readMessage(root, "job", []string{"-"})
		switch {
		case c.wantErr == "" && (err != nil || string(m.Data) != message):
			t.Errorf("%s: got %q, %v", name, m.Data, err)
		case c.wantErr != "" && (err == nil || !strings.Contains(err.Error(), c.wantErr)):
			t.Errorf("%s: the error is %v, want %s", name, err, c.wantErr)
		}
	}
}

func TestDurationFlag(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"90s": 90 * time.Second, "7d": 7 * day, "1d12h": 36 * time.Hour, "1.5d": 36 * time.Hour, "2w": 14 * day,
		"-1d": -day, "1h\r": time.Hour,
	} {
		var d durationValue
		if err := d.Set(text); err != nil || time.Duration(d) != want {
			t.Errorf("%q is %v (%v), want %v", text, time.Duration(d), err, want)
		}
	}
	for _, text := range []string{"", "7", "d", "1.2.3d", "7days", "999999d", "99999999999999999999w"} {
		var d durationValue
		if err := d.Set(text); err == nil {
			t.Errorf("%q is accepted as %v", text, time.Duration(d))
		}
	}
}
