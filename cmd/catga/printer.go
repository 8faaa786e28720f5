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

// printer writes to a terminal or to a file. In a terminal it uses colors, but never as the only sign.
type printer struct {
	io.Writer
	color bool
}

func newPrinter(w io.Writer) printer {
	return printer{w, os.Getenv("NO_COLOR") == "" && (os.Getenv("FORCE_COLOR") != "" || isTerminal(w))}
}

func isTerminal(w any) bool {
	f, ok := w.(*os.File)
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

// line prints a line.
func (p printer) line(format string, args ...any) { fmt.Fprintf(p, format+"\n", args...) }

// text prints the lines of a text of users.
func (p printer) text(s string, paint func(string) string) {
	for line := range strings.Lines(s) {
		p.line("%s", paint(safe(strings.TrimRight(line, "\r\n"))))
	}
}

// json prints a document.
func (p printer) json(v any) error { return p.encode(v, "  ") }

// jsonLine prints a document on one line.
func (p printer) jsonLine(v any) error { return p.encode(v, "") }

// encode writes JSON. Package json leaves some characters as they are that a terminal obeys.
func (p printer) encode(v any, indent string) error {
	var text bytes.Buffer
	e := json.NewEncoder(&text)
	e.SetIndent("", indent)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return err
	}
	var out strings.Builder
	for _, c := range text.String() {
		if c != '\n' && obeyed(c) {
			for _, unit := range utf16.Encode([]rune{c}) {
				fmt.Fprintf(&out, `\u%04x`, unit)
			}
			continue
		}
		out.WriteRune(c)
	}
	_, err := io.WriteString(p, out.String())
	return err
}

var paints = regexp.MustCompile("\x1b\\[[0-9]*m")

func width(s string) int { return utf8.RuneCountInString(paints.ReplaceAllString(s, "")) }

// table prints aligned columns. One whose name begins with < is to the left, numbers are to the right.
func (p printer) table(head []string, rows [][]string) {
	widths := make([]int, len(head))
	for i, name := range head {
		widths[i] = width(strings.TrimPrefix(name, "<"))
		for _, r := range rows {
			widths[i] = max(widths[i], width(r[i]))
		}
	}
	names := make([]string, len(head))
	for i, name := range head {
		names[i] = strings.TrimPrefix(name, "<")
	}
	for _, r := range append([][]string{names}, rows...) {
		var line strings.Builder
		for i, cell := range r {
			pad := strings.Repeat(" ", widths[i]-width(cell))
			if strings.HasPrefix(head[i], "<") {
				line.WriteString(cell + pad + "  ")
			} else {
				line.WriteString(pad + cell + "  ")
			}
		}
		p.line("%s", strings.TrimRight(line.String(), " "))
	}
}

// obeyed reports whether a terminal does something for a character instead of showing it: control characters, line breaks,
// and those that change the direction of writing.
func obeyed(c rune) bool { return unicode.In(c, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp) }

// safe returns a text of users so that it does nothing to a terminal.
func safe(s string) string {
	return strings.Map(func(c rune) rune {
		if obeyed(c) {
			return ' '
		}
		return c
	}, s)
}

// num writes a number. 0 is blank, so that what is not 0 stands out.
func num(n int) string {
	if n == 0 {
		return ""
	}
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

func rate(v float64) string {
	switch {
	case v == 0:
		return ""
	case v < 10:
		return fmt.Sprintf("%.1f", v)
	}
	return num(int(v + 0.5))
}

// span writes milliseconds with one unit.
func span(ms float64) string {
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

func since(t, now time.Time) string {
	return cmp.Or(span(float64(max(now.Sub(t), 0).Milliseconds())), "0 s")
}

func share(part, all float64) string {
	if all == 0 || part/all < 0.0005 {
		return ""
	}
	return fmt.Sprintf("%.1f %%", 100*part/all)
}

func plural(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return cmp.Or(num(n), "0") + " " + what
}

// wrap breaks a text into lines of 96 characters at most.
func (p printer) wrap(text, indent string) {
	line := ""
	for word := range strings.FieldsSeq(safe(text)) {
		if line != "" && width(line+word) > 94 {
			p.line("%s%s", indent, p.dim(strings.TrimSpace(line)))
			line = ""
		}
		line += word + " "
	}
	if line != "" {
		p.line("%s%s", indent, p.dim(strings.TrimSpace(line)))
	}
}
