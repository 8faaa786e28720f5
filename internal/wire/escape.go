package wire

import (
	"fmt"
	"strconv"
	"strings"
)

// maxText is the longest text as part of a subject, in bytes. The server closes connections with subjects of about 4,000.
const maxText = 1000

// Escape returns any text as a part of a subject. what names it in errors. What NATS does not allow there becomes "=" and two
// hexadecimal digits, as in emails: "ann@example.com" becomes "ann=40example.com".
func Escape(what, text string) (string, error) {
	if text == "" {
		return "", fmt.Errorf("%s is empty", what)
	}
	var b strings.Builder
	for i := range len(text) {
		c := text[i]
		// A subject has no empty part, so a dot stands between two others.
		inside := c == '.' && i > 0 && i < len(text)-1 && text[i-1] != '.'
		if inside || c == '-' || c == '_' || c == '/' || '0' <= c && c <= '9' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "=%02X", c)
		}
	}
	if b.Len() > maxText {
		return "", fmt.Errorf("%s is too long: use %d bytes at most, or %d if they are neither letters nor digits", what, maxText, maxText/3)
	}
	return b.String(), nil
}

// Unescape returns the text of a part of a subject.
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
