// Package selector parses and evaluates expressions such as "zone in (a,b), !canary", which select nodes by their
// metadata. It has no clock and does no I/O.
//
// The syntax is that of Kubernetes label selectors, without the numeric comparisons < and >. Keys and values may
// contain anything except white space and = ! ( ) , < >. An omitted value is the empty string, and an empty list "()"
// is an error. The parser of Kubernetes is not used, because it would add its API machinery to every module graph.
package selector

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/catga/catga-go/internal/outcome"
	"github.com/catga/catga-go/internal/setting"
)

// maxBytes limits the combined expressions of a target, because they travel in a header of every message.
const maxBytes = 1024

// Selector is a parsed expression or a parse error. A nil Selector matches every node.
type Selector struct {
	all []requirement
	err error
}

// requirement is one condition of a selector. A node must meet all of them.
type requirement struct {
	key    string
	values []string // Nil means any value.
	not    bool     // The key must be absent or have another value.
}

const spaces = "\t\n\f\r " // The characters that \s matches in pattern.

// pattern matches the first requirement of an expression and the comma after it: !key, key, key=value or key in
// (values). W stands for a character of a key or value. Control characters are excluded because selectors travel in a
// header.
var pattern = regexp.MustCompile(strings.ReplaceAll(
	`^\s*(?:!\s*(W+)|(W+)(?:\s*(==?|!=)\s*(W*)|\s+(in|notin)\s*\(\s*(W*(?:\s*,\s*W*)*)\s*\))?)\s*(,|$)`,
	"W", `[^\s\p{Cc}\x{FFFD}=!(),<>]`))

// Parse parses an expression. The result's Err method reports a syntax error.
func Parse(expr string) *Selector {
	if len(expr) > maxBytes {
		return &Selector{err: tooLongError(expr)}
	}
	s := &Selector{}
	for rest, more := expr, strings.Trim(expr, spaces) != ""; more; {
		m := pattern.FindStringSubmatch(rest)
		if m == nil || m[5] != "" && m[6] == "" { // An empty list is an error.
			return &Selector{err: fmt.Errorf("%w %.200q: %.40q does not begin with key, !key, key=value, key!=value, key in (a,b) or key notin (a,b)", outcome.ErrSelector, expr, strings.Trim(rest, spaces))}
		}
		absent, key, equals, value, in, values, comma := m[1], m[2], m[3], m[4], m[5], m[6], m[7]
		r := requirement{key: absent + key, not: absent != "" || equals == "!=" || in == "notin"}
		if equals != "" {
			r.values = []string{value}
		} else if in != "" {
			for value := range strings.SplitSeq(values, ",") {
				r.values = append(r.values, strings.Trim(value, spaces))
			}
		}
		s.all = append(s.all, r)
		rest, more = rest[len(m[0]):], comma != ""
	}
	return s
}

// Join returns the conjunction of the selectors, or nil if each of them matches every node.
func Join(list ...*Selector) *Selector {
	var all *Selector
	for _, s := range list {
		switch {
		case s == nil || s.err == nil && len(s.all) == 0:
		case all == nil:
			all = s
		case all.err != nil && len(all.err.Error()) > maxBytes: // More errors would only grow with the list.
			return all
		case all.err != nil && s.err == nil:
		default:
			all = all.and(s)
		}
	}
	return all
}

// and returns the conjunction of two selectors.
func (s *Selector) and(other *Selector) *Selector {
	both := &Selector{all: slices.Concat(s.all, other.all), err: errors.Join(s.err, other.err)}
	if text := both.String(); both.err == nil && len(text) > maxBytes {
		both.err = tooLongError(text)
	}
	return both
}

func tooLongError(text string) error {
	return fmt.Errorf("%w: %.40q... has %d bytes, %d at most", outcome.ErrSelector, text, len(text), maxBytes)
}

// Err returns the parse error, or nil.
func (s *Selector) Err() error {
	if s == nil {
		return nil
	}
	return s.err
}

// Matches reports whether a node with the given metadata is selected. It ignores what an env file leaves around a
// value on either side, because only cluster.Config.Metadata is cleaned before it is published.
func (s *Selector) Matches(metadata map[string]string) bool {
	if s == nil {
		return true
	}
	if s.err != nil {
		return false
	}
	for _, r := range s.all {
		value, ok := metadata[r.key]
		if r.values != nil {
			value = setting.CleanLabel(value)
			ok = ok && slices.ContainsFunc(r.values, func(v string) bool { return setting.CleanLabel(v) == value })
		}
		if ok == r.not {
			return false
		}
	}
	return true
}

// String returns the shortest equivalent expression.
func (s *Selector) String() string {
	if s == nil {
		return ""
	}
	all := make([]string, len(s.all))
	for i, r := range s.all {
		is, in := "=", " in("
		if r.not {
			is, in = "!=", " notin("
		}
		switch {
		case r.values == nil && r.not:
			all[i] = "!" + r.key
		case r.values == nil:
			all[i] = r.key
		case len(r.values) == 1:
			all[i] = r.key + is + r.values[0]
		default:
			all[i] = r.key + in + strings.Join(r.values, ",") + ")"
		}
	}
	return strings.Join(all, ",")
}
