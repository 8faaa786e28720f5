package wire

import (
	"fmt"
	"strconv"
	"strings"
)

// maxEscapedLength is the maximum length of escaped text in bytes. The server closes a connection that uses a subject of
// about 4,000 bytes.
const maxEscapedLength = 1000

// Escape encodes arbitrary text for use in a subject. As in quoted-printable encoding, an unsafe byte becomes "=" and two
// hexadecimal digits: "ann@example.com" becomes "ann=40example.com". Escape returns an error if text is empty or too
// long; what describes the text in that error.
func Escape(what, text string) (string, error) { return escapeUpTo(maxEscapedLength, what, text) }

func escapeUpTo(limit int, what, text string) (string, error) {
	if text == "" {
		return "", fmt.Errorf("%s is empty", what)
	}
	var b strings.Builder
	for i := 0; i < len(text) && b.Len() <= limit; i++ {
		c := text[i]
		// A subject cannot have an empty token, so a leading, trailing or repeated dot is escaped.
		separates := c == '.' && i > 0 && i < len(text)-1 && text[i-1] != '.'
		if separates || c == '-' || c == '_' || c == '/' || '0' <= c && c <= '9' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "=%02X", c)
		}
	}
	if b.Len() > limit {
		return "", fmt.Errorf("%s is too long: use at most %d bytes, or %d if they are neither letters nor digits",
			what, limit, limit/3)
	}
	return b.String(), nil
}

// Unescape is the inverse of [Escape]. It leaves malformed escape sequences as they are.
func Unescape(s string) string {
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] == '=' && i+2 < len(s) {
			if c, err := strconv.ParseUint(s[i+1:i+3], 16, 8); err == nil {
				b.WriteByte(byte(c))
				i += 2
				continue
			}
		}
		b.WriteByte(s[i])
	}
	return b.String()
}
