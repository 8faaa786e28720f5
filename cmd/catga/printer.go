package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/term"
)

// printer formats output for a terminal or a file. Color is never the only indicator of a state.
type printer struct {
	io.Writer
	color bool
}

func newPrinter(w io.Writer) printer {
	return printer{w, os.Getenv("NO_COLOR") == "" && (os.Getenv("FORCE_COLOR") != "" || isTerminal(w))}
}

// checkedWriter remembers the first write error, so that the printing methods need not return one.
type checkedWriter struct {
	w   io.Writer
	err error
}

func (c *checkedWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.err = cmp.Or(c.err, err)
	return n, err
}

// unwrapWriter returns the writer behind a checkedWriter, or else w itself.
func unwrapWriter(w io.Writer) io.Writer {
	if checked, ok := w.(*checkedWriter); ok {
		return checked.w
	}
	return w
}

func isTerminal(stream any) bool {
	if w, ok := stream.(io.Writer); ok {
		stream = unwrapWriter(w)
	}
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

func (p printer) paint(code int, s string) string {
	if !p.color || s == "" {
		return s
	}
	return fmt.Sprintf("\x1b[%dm%s\x1b[0m", code, s)
}

func (p printer) warn(s string) string { return p.paint(33, s) }
func (p printer) bad(s string) string  { return p.paint(31, s) }
func (p printer) good(s string) string { return p.paint(32, s) }
func (p printer) dim(s string) string  { return p.paint(2, s) }
func (printer) plain(s string) string  { return s }

// printLine prints a formatted line.
func (p printer) printLine(format string, args ...any) { fmt.Fprintf(p, format+"\n", args...) }

// printText prints untrusted text that may span several lines.
func (p printer) printText(s string, paint func(string) string) {
	for line := range strings.Lines(s) {
		p.printLine("%s", paint(sanitize(strings.TrimRight(line, "\r\n"))))
	}
}

// printJSON prints v as indented JSON.
func (p printer) printJSON(v any) error { return p.encodeJSON(v, "  ") }

// printJSONLine prints v as JSON on a single line.
func (p printer) printJSONLine(v any) error { return p.encodeJSON(v, "") }

// encodeJSON writes v as JSON. It also escapes the control characters that encoding/json passes through.
func (p printer) encodeJSON(v any, indent string) error {
	var text bytes.Buffer
	e := json.NewEncoder(&text)
	e.SetIndent("", indent)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return err
	}
	_, err := p.Write(escapeControls(bytes.ToValidUTF8(text.Bytes(), []byte("\ufffd")))) // JSON has no escape for a byte.
	return err
}

// escapeControls writes the characters that a terminal would interpret as \uXXXX, and the bytes that are not valid UTF-8 as
// \xNN. It is for output that a program reads back, which may pass through a terminal, as with "kubectl exec -t". Tabs and line
// feeds stay, so JSON without carriage returns keeps its meaning: all other such characters can occur only in its strings.
func escapeControls(text []byte) []byte {
	out := make([]byte, 0, len(text))
	for len(text) > 0 {
		c, size := utf8.DecodeRune(text)
		switch {
		case c == utf8.RuneError && size == 1:
			out = fmt.Appendf(out, `\x%02x`, text[0])
		case isControl(c) && c != '\n' && c != '\t':
			for _, unit := range utf16.Encode([]rune{c}) {
				out = fmt.Appendf(out, `\u%04x`, unit)
			}
		default:
			out = append(out, text[:size]...)
		}
		text = text[size:]
	}
	return out
}

var colorCodes = regexp.MustCompile("\x1b\\[[0-9]*m")

func displayWidth(s string) int { return utf8.RuneCountInString(colorCodes.ReplaceAllString(s, "")) }

// printTable prints aligned columns. A column is right-aligned unless its heading starts with "<".
func (p printer) printTable(head []string, rows [][]string) {
	widths := make([]int, len(head))
	for i, name := range head {
		widths[i] = displayWidth(strings.TrimPrefix(name, "<"))
		for _, r := range rows {
			widths[i] = max(widths[i], displayWidth(r[i]))
		}
	}
	names := make([]string, len(head))
	for i, name := range head {
		names[i] = strings.TrimPrefix(name, "<")
	}
	for _, r := range append([][]string{names}, rows...) {
		var line strings.Builder
		for i, cell := range r {
			pad := strings.Repeat(" ", widths[i]-displayWidth(cell))
			if strings.HasPrefix(head[i], "<") {
				line.WriteString(cell + pad + "  ")
			} else {
				line.WriteString(pad + cell + "  ")
			}
		}
		p.printLine("%s", strings.TrimRight(line.String(), " "))
	}
}

// isControl reports whether a terminal interprets c instead of displaying it: control characters, line breaks and
// bidirectional overrides.
func isControl(c rune) bool { return unicode.In(c, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp) }

// sanitize replaces control characters with spaces, so that untrusted text cannot manipulate the terminal. It shows
// bytes that are not valid UTF-8 as \xNN. It loses information, so output for programs needs escapeControls instead.
func sanitize(s string) string {
	var out strings.Builder
	for i, c := range s {
		switch {
		case c == utf8.RuneError && !strings.HasPrefix(s[i:], "\ufffd"):
			fmt.Fprintf(&out, `\x%02x`, s[i])
		case isControl(c):
			out.WriteByte(' ')
		default:
			out.WriteRune(c)
		}
	}
	return out.String()
}

// formatCount formats n with thousands separators. Zero is blank so that other values stand out.
func formatCount(n int) string {
	if n == 0 {
		return ""
	}
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

func formatRate(v float64) string {
	switch {
	case v == 0:
		return ""
	case v < 10:
		return fmt.Sprintf("%.1f", v)
	}
	return formatCount(int(v + 0.5))
}

// formatMillis formats a duration in milliseconds with a single unit.
func formatMillis(ms float64) string {
	s := ms / 1000
	switch {
	case ms == 0:
		return ""
	case ms < 1:
		return fmt.Sprintf("%.1f ms", ms)
	case ms < 999.5:
		return fmt.Sprintf("%.0f ms", ms)
	case s < 9.95:
		return fmt.Sprintf("%.1f s", s)
	case s < 99.5:
		return fmt.Sprintf("%.0f s", s)
	case s < 99.5*60:
		return fmt.Sprintf("%.0f min", s/60)
	case s < 47.5*3600:
		return fmt.Sprintf("%.0f h", s/3600)
	}
	return fmt.Sprintf("%.0f d", s/86400)
}

func formatAge(t, now time.Time) string {
	if t.IsZero() {
		return "an unknown time"
	}
	return cmp.Or(formatMillis(float64(max(now.Sub(t), 0).Milliseconds())), "0 s")
}

func formatPercent(part, all float64) string {
	if all == 0 || part/all < 0.0005 {
		return ""
	}
	return fmt.Sprintf("%.1f %%", 100*part/all)
}

func formatPlural(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return cmp.Or(formatCount(n), "0") + " " + what
}

// printWrapped prints text dimmed and wrapped at about 96 columns.
func (p printer) printWrapped(text, indent string) {
	line := ""
	for word := range strings.FieldsSeq(sanitize(text)) {
		if line != "" && displayWidth(line+word) > 94 {
			p.printLine("%s%s", indent, p.dim(strings.TrimSpace(line)))
			line = ""
		}
		line += word + " "
	}
	if line != "" {
		p.printLine("%s%s", indent, p.dim(strings.TrimSpace(line)))
	}
}
