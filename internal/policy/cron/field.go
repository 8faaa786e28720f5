package cron

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// field describes one field of a cron expression.
type field struct {
	name       string
	min, max   int
	names      []string // symbolic values, starting at min; nil if the field takes only numbers
	validRange string
}

// cronFields are the fields of a six-field expression, in order.
var cronFields = []field{
	{"second", 0, 59, nil, "0 to 59"},
	{"minute", 0, 59, nil, "0 to 59"},
	{"hour", 0, 23, nil, "0 to 23"},
	{"day", 1, 31, nil, "1 to 31"},
	{"month", 1, 12, strings.Fields("jan feb mar apr may jun jul aug sep oct nov dec"), "1 to 12, or jan to dec"},
	{"weekday", 0, 6, strings.Fields("sun mon tue wed thu fri sat"), "0 to 7, or sun to sat"},
}

// parseFields validates an expression of five or six fields and returns it with six. The second defaults to 0.
func parseFields(words []string) (string, error) {
	switch len(words) {
	case len(cronFields):
	case len(cronFields) - 1:
		words = slices.Concat([]string{"0"}, words)
	default:
		return "", fmt.Errorf("found %d fields, want 5 (or 6 with leading seconds): %s", len(words), syntaxHint)
	}
	line := make([]string, len(words))
	for i, f := range cronFields {
		parts := strings.FieldsFunc(words[i], func(r rune) bool { return r == ',' })
		for j, part := range parts {
			read, ok := f.normalizeItem(part)
			if !ok {
				return "", fmt.Errorf("the %s is %.200q: use %s", f.name, part, f.validRange)
			}
			parts[j] = read
		}
		if len(parts) == 0 {
			return "", fmt.Errorf("the %s is %.200q: use %s", f.name, words[i], f.validRange)
		}
		line[i] = strings.Join(parts, ",")
	}
	return strings.Join(line, " "), nil
}

// normalizeItem validates one item of a comma-separated list. The server accepts neither 7 for Sunday nor ranges that
// wrap around, such as fri-mon or 22-2, so those are expanded to lists. A step larger than the field's range is
// rejected, because the server would silently treat */90 as 0.
func (f field) normalizeItem(text string) (string, bool) {
	values := f.max - f.min + 1
	span, step, stepped := strings.Cut(text, "/")
	stride := 1
	if stepped {
		stride, _ = strconv.Atoi(step)
	}
	switch {
	case stride < 1 || stride > values:
		return "", false
	case span == "*" || span == "?":
		return text, true
	}
	from, to, ranged := strings.Cut(span, "-")
	first, ok := f.parseValue(from)
	last := first
	if ranged && ok {
		last, ok = f.parseValue(to)
	}
	if !ok || first <= last && last <= f.max {
		return text, ok
	}
	if last < first {
		last += values
	}
	var list []string
	for n := first; n <= last; n += stride {
		list = append(list, strconv.Itoa(f.min+(n-f.min)%values))
	}
	return strings.Join(list, ","), true
}

// parseValue parses a number or a symbolic name. Both 0 and 7 mean Sunday.
func (f field) parseValue(text string) (int, bool) {
	if i := slices.Index(f.names, strings.ToLower(text)); i >= 0 {
		return f.min + i, true
	}
	n, err := strconv.Atoi(text)
	return n, err == nil && n >= f.min && (n <= f.max || f.name == "weekday" && n == 7)
}
