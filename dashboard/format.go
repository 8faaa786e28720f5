package dashboard

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// This file has no clock and does no I/O.

// round3 rounds to three significant digits. Further digits are noise and would enlarge every patch.
func round3(v float64) float64 {
	if v == 0 || math.IsNaN(v) || math.IsInf(v, 0) {
		return 0
	}
	p := math.Pow(10, 2-math.Floor(math.Log10(math.Abs(v))))
	return math.Round(v*p) / p
}

func sumCounts(m map[string]int) (total int) {
	for _, n := range m {
		total += n
	}
	return total
}

// formatDestinations lists the nodes that took over messages, the one that took the most first.
func formatDestinations(moved map[string]int) string {
	ids := slices.SortedFunc(maps.Keys(moved), func(a, b string) int {
		return cmp.Or(moved[b]-moved[a], strings.Compare(a, b))
	})
	if len(ids) == 1 {
		return ids[0]
	}
	if len(ids) > 4 {
		return formatCount(len(ids), "node")
	}
	for i, id := range ids {
		ids[i] = fmt.Sprintf("%s (%d)", id, moved[id])
	}
	return joinWithAnd(ids)
}

// truncateList keeps the first n items and replaces the rest with their count.
func truncateList(parts []string, n int, others string) []string {
	if len(parts) <= n {
		return parts
	}
	rest := fmt.Sprintf("%d %s", len(parts)-n, others)
	if others != "more" {
		rest = formatCount(len(parts)-n, others)
	}
	return append(slices.Clone(parts[:n]), rest)
}

func joinWithAnd(parts []string) string {
	if len(parts) < 2 {
		return strings.Join(parts, "")
	}
	return strings.Join(parts[:len(parts)-1], ", ") + " and " + parts[len(parts)-1]
}

func formatCount(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return formatThousands(n) + " " + what
}

func formatThousands(n int) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

func formatRate(v float64) string {
	if v >= 10 {
		return formatThousands(int(v + 0.5))
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", v), ".0")
}

// formatDuration formats d with a single unit.
func formatDuration(d time.Duration) string {
	switch {
	case d == math.MaxInt64: // Time.Sub returns it for the age of the zero time.
		return "an unknown time"
	case d < 10*time.Millisecond:
		return fmt.Sprintf("%.1f ms", float64(d)/1e6)
	case d < time.Second:
		return fmt.Sprintf("%d ms", d.Milliseconds())
	case d < 9950*time.Millisecond:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d < 100*time.Second:
		return fmt.Sprintf("%.0f s", d.Seconds())
	case d < 100*time.Minute:
		return fmt.Sprintf("%.0f min", d.Minutes())
	case d < 48*time.Hour:
		return fmt.Sprintf("%.0f h", d.Hours())
	}
	return fmt.Sprintf("%.0f d", d.Hours()/24)
}

// formatLimit formats a rate limit, such as "50 per second".
func formatLimit(n int, per time.Duration) string {
	per = cmp.Or(per, time.Second)
	units := map[time.Duration]string{time.Second: "second", time.Minute: "minute", time.Hour: "hour"}
	return formatThousands(n) + " per " + cmp.Or(units[per], per.String())
}

// formatFlag returns a command-line flag with a leading space and a value that is quoted for a POSIX shell. It returns
// "" for a value that cannot be copied from a screen.
func formatFlag(name, value string) string {
	quoted := quoteForShell(value)
	if quoted == "" {
		return ""
	}
	return " --" + name + " " + quoted
}

// quoteForShell is formatFlag for an argument.
func quoteForShell(value string) string {
	if value == "" || strings.ContainsFunc(value, func(c rune) bool { return !unicode.IsPrint(c) || c == utf8.RuneError }) {
		return ""
	}
	if strings.ContainsFunc(value, func(c rune) bool {
		return !unicode.IsLetter(c) && !unicode.IsDigit(c) && !strings.ContainsRune("-_.:/@", c)
	}) {
		value = "'" + strings.ReplaceAll(value, "'", `'\''`) + "'"
	}
	return value
}
