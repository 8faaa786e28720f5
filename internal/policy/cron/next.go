package cron

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// descriptors maps each shorthand to its expression.
var descriptors = map[string]string{
	"@yearly": "0 0 0 1 1 *", "@annually": "0 0 0 1 1 *", "@monthly": "0 0 0 1 * *", "@weekly": "0 0 0 * * 0",
	"@daily": "0 0 0 * * *", "@midnight": "0 0 0 * * *", "@hourly": "0 0 * * * *",
}

// Next returns the first tick of a recurring schedule that is later than after, as nats-server computes it. line and
// zone are results of [Parse]. stored is when the server stored the schedule, which is where an @every interval starts.
func Next(line, zone string, stored, after time.Time) (time.Time, error) {
	if interval, ok := strings.CutPrefix(line, "@every "); ok {
		d, err := time.ParseDuration(interval)
		if err != nil {
			return time.Time{}, err
		}
		next := stored.UTC().Round(time.Second).Add(d)
		if !next.After(after) {
			next = next.Add((after.Sub(next)/d + 1) * d)
		}
		return next, nil
	}
	location, err := time.LoadLocation(zone)
	if err != nil {
		return time.Time{}, err
	}
	if descriptors[line] != "" {
		line = descriptors[line]
	}
	words := strings.Fields(line)
	if len(words) != len(cronFields) {
		return time.Time{}, fmt.Errorf("%q is not a normalized cron expression", line)
	}
	matches := func(i, value int) bool { return cronFields[i].matches(words[i], value) }
	dayMatches := func(t time.Time) bool {
		ofMonth, ofWeek := matches(3, t.Day()), matches(5, int(t.Weekday()))
		if isWildcard(words[3]) || isWildcard(words[5]) {
			return ofMonth && ofWeek
		}
		return ofMonth || ofWeek
	}
	t := after.In(location).Truncate(time.Second).Add(time.Second)
	for end := t.AddDate(5, 0, 0); t.Before(end); {
		switch {
		case !matches(4, int(t.Month())) || !dayMatches(t):
			if midnight := time.Date(t.Year(), t.Month(), t.Day()+1, 0, 0, 0, 0, location); midnight.After(t) {
				t = midnight
				continue
			}
			fallthrough // Some zones skip midnight when daylight saving time begins.
		case !matches(2, t.Hour()):
			t = skipHour(t)
		case !matches(1, t.Minute()):
			t = t.Truncate(time.Minute).Add(time.Minute)
		case !matches(0, t.Second()):
			t = t.Add(time.Second)
		default:
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf("no date matches %q", line)
}

// skipHour returns the start of the next hour. Before a change of the zone's offset, which can begin another hour early, it
// advances by only a minute.
func skipHour(t time.Time) time.Time {
	minute := t.Truncate(time.Minute)
	next := minute.Add(time.Duration(60-t.Minute()) * time.Minute)
	if _, change := t.ZoneBounds(); !change.IsZero() && change.Before(next) {
		return minute.Add(time.Minute)
	}
	return next
}

// matches reports whether the field's text includes value.
func (f field) matches(text string, value int) bool {
	for part := range strings.SplitSeq(text, ",") {
		span, step, stepped := strings.Cut(part, "/")
		stride, first, last := 1, f.min, f.max
		if stepped {
			stride, _ = strconv.Atoi(step)
		}
		if span != "*" && span != "?" {
			from, to, ranged := strings.Cut(span, "-")
			first, _ = f.parseValue(from)
			if ranged {
				last, _ = f.parseValue(to)
			} else if !stepped { // 5/10 means 5-59/10.
				last = first
			}
		}
		if first <= value && value <= last && (value-first)%stride == 0 {
			return true
		}
	}
	return false
}

// isWildcard reports whether a field matches every value. As in standard cron, if both the day and the weekday are
// restricted, a date needs to match only one of them.
func isWildcard(text string) bool {
	return slices.ContainsFunc(strings.Split(text, ","), func(part string) bool {
		return slices.Contains([]string{"*", "?", "*/1", "?/1"}, part)
	})
}
