// Package cron parses cron expressions in their common dialects and normalizes them to the syntax that nats-server
// accepts. The server only reports that an expression is invalid; this package says why. It has no clock and does no
// I/O.
//
// Where to look:
//
//   - Which forms of schedule are accepted? cron.go, and field.go for the fields of an expression.
//   - Which habits from other schedulers are recognized? dialect.go.
//   - When does a schedule fire next? next.go. How often? rate.go.
//   - How does a time.Location become a zone name that the server knows? zone.go.
package cron

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/catga/catga-go/internal/setting"
)

const (
	syntaxHint    = `use minute, hour, day, month and weekday, such as "30 3 * * mon-fri", or @daily, or "@every 5m"`
	maxInterval   = 100 * 365 * 24 * time.Hour // The server's clock overflows in 2262.
	lastYear      = 2261                       // A later time would overflow and fire immediately.
	localZoneName = "Local"                    // The server resolves this name to its own zone.
)

const (
	// maxSpecBytes is more than can be stored: the normalized spec travels in a header, and headers are limited to 64 KiB.
	maxSpecBytes = 256 << 10
	// maxZoneBytes is more than the server can resolve, because a zone is the path of a file.
	maxZoneBytes = 4 << 10
)

// Parse validates spec and returns it, with its time zone, in the form that nats-server accepts: a six-field expression
// that starts with the second, a descriptor such as @daily, or an @every or @at schedule, which has no time zone. A TZ=
// or CRON_TZ= prefix in spec overrides zone.
func Parse(spec, zone string) (line, inZone string, err error) {
	spec, zone = setting.Clean(spec), setting.Clean(zone)
	if len(spec) > maxSpecBytes {
		return "", "", fmt.Errorf("%.40q... has %d bytes, and the limit is %d", spec, len(spec), maxSpecBytes)
	}
	words := strings.Fields(spec)
	var prefix []string
	if len(words) > 0 { // Other schedulers put the time zone in front of the expression.
		if name, ok := strings.CutPrefix(strings.TrimPrefix(words[0], "CRON_"), "TZ="); ok {
			zone = name
			prefix, words = words[:1], words[1:]
		}
	}
	switch {
	case len(words) == 0:
		return "", "", fmt.Errorf("%.200q contains no cron expression: %s", spec, syntaxHint)
	case strings.EqualFold(words[0], "@every"):
		line, err = parseEvery(strings.Join(words[1:], ""))
		zone = ""
	case strings.EqualFold(words[0], "@at"):
		line, err = parseAt(strings.Join(words[1:], " "))
		zone = ""
	case words[0][0] == '@':
		line, err = parseDescriptor(words)
	default:
		line, err = parseFields(words)
		if err != nil && looksLikeAWS(words) {
			err = explainAWS(prefix, words)
		}
	}
	switch {
	case err != nil:
		return "", "", fmt.Errorf("%.200q: %w", spec, cmp.Or(explainTrailingZone(words), err))
	case len(zone) > maxZoneBytes:
		return "", "", fmt.Errorf("the time zone %.40q... has %d bytes: use an IANA name such as Europe/Berlin", zone, len(zone))
	case strings.EqualFold(zone, "UTC"):
		zone = "UTC"
	}
	return line, zone, nil
}

// parseEvery validates the interval of an @every schedule. It must be whole seconds, because the server rounds each
// tick to a second.
func parseEvery(interval string) (string, error) {
	switch d, err := time.ParseDuration(interval); {
	case err != nil:
		return "", fmt.Errorf("%.200q is not a valid interval: use a duration such as 90s, 5m or 24h", interval)
	case d < time.Second, d%time.Second != 0, d > maxInterval:
		return "", fmt.Errorf("the interval is %.200s: use whole seconds, from 1s to 100 years", interval)
	}
	return "@every " + interval, nil
}

// parseAt validates the timestamp of an @at schedule, which fires once.
func parseAt(text string) (string, error) {
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return "", fmt.Errorf("%.200q is not a valid time: use an RFC 3339 timestamp such as 2030-01-31T15:04:05Z", text)
	}
	if at.Year() > lastYear {
		return "", fmt.Errorf("%.200q is too far in the future: use a time up to the year %d", text, lastYear)
	}
	return "@at " + text, nil
}

// parseDescriptor validates a shorthand such as @daily.
func parseDescriptor(words []string) (string, error) {
	name := strings.ToLower(words[0])
	switch {
	case len(words) > 1 || !slices.Contains([]string{
		"@hourly", "@daily", "@midnight", "@weekly", "@monthly", "@yearly", "@annually",
	}, name):
		return "", errors.New("invalid descriptor: use @hourly, @daily, @weekly, @monthly or @yearly alone")
	}
	return name, nil
}
