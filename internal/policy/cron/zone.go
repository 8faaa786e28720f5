package cron

import (
	"cmp"
	"fmt"
	"regexp"
	"time"
)

// utcNamePattern matches the names that really mean UTC. An offset of 0 alone proves nothing, because time.Parse also
// returns it for abbreviations that it does not know.
var utcNamePattern = regexp.MustCompile(`^(?i:|z|ut|utc|gmt)([+-][0:]*)?$`)

// Zone returns the name to pass to [Parse] for a location. A fixed offset of whole hours maps to an Etc/GMT zone. For
// any other fixed offset without a matching zone, Zone returns a name that the server rejects, so that the schedule
// cannot run at the wrong time. time.Local stays "Local" if it has no other name, and the server then uses its own
// zone. The offset counts as fixed if it does not change after now.
func Zone(zone *time.Location, now time.Time) string {
	zone = cmp.Or(zone, time.UTC)
	name := zone.String()
	offset, constant := zoneOffset(zone, now)
	if !constant {
		return name
	}
	if known, err := time.LoadLocation(name); err == nil && name != localZoneName {
		if o, constant := zoneOffset(known, now); constant && o == offset {
			return name
		}
	}
	hours := offset / 3600
	switch {
	case offset == 0 && (name == localZoneName || utcNamePattern.MatchString(name)):
		return "UTC"
	case offset != 0 && offset%3600 == 0 && hours >= -12 && hours <= 14:
		return fmt.Sprintf("Etc/GMT%+d", -hours) // The sign of these names is inverted.
	case name == localZoneName:
		return name
	}
	return name + now.In(zone).Format(" -07:00")
}

// zoneOffset returns a zone's offset from UTC in seconds, and whether it never changes after now.
func zoneOffset(zone *time.Location, now time.Time) (offset int, constant bool) {
	_, end := now.In(zone).ZoneBounds()
	_, offset = now.In(zone).Zone()
	return offset, end.IsZero()
}
