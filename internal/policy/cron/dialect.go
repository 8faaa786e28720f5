package cron

import (
	"fmt"
	"regexp"
	"strings"
)

// LooksLikeAWS reports whether a valid spec was probably written for Amazon EventBridge, whose six fields begin with the minute
// and end with the year. That dialect requires a question mark in one of its day fields, which are the hour and the month here.
func LooksLikeAWS(spec string) bool {
	words := strings.Fields(spec)
	if len(words) > 0 && strings.Contains(words[0], "TZ=") {
		words = words[1:]
	}
	const hour, month = 2, 4
	return len(words) == len(cronFields) && (words[hour] == "?" || words[month] == "?")
}

// JoinsDaysUnlikeLinux reports whether a result of [Parse] has two day fields of which a date must match only one here, but
// both in the cron of Linux and BSD. That cron takes any field that begins with a star for unrestricted, including */2.
func JoinsDaysUnlikeLinux(line string) bool {
	words := strings.Fields(line)
	if len(words) != len(cronFields) {
		return false
	}

	day, weekday := words[3], words[5]
	beginsWithStar := strings.HasPrefix(day, "*") || strings.HasPrefix(weekday, "*")
	return beginsWithStar && !isWildcard(day) && !isWildcard(weekday)
}

// zoneWord matches IANA names, common abbreviations and offsets. It matches no valid field, such as SAT or mon/2.
var zoneWord = regexp.MustCompile(`^(?:CRON_TZ=|TZ=)?` +
	`([A-Za-z]+/[A-Za-z][\w/+-]*|(?i:UTC|GMT)(?:[+-][\d:]+)?|[A-Z]{1,2}[SDE]T|[+-]\d\d:?\d\d)$`)

// explainTrailingZone returns a better error for an invalid spec whose last word is a time zone, and otherwise nil.
func explainTrailingZone(words []string) error {
	match := zoneWord.FindStringSubmatch(words[len(words)-1])
	hasNoZone := strings.EqualFold(words[0], "@every") || strings.EqualFold(words[0], "@at")
	followsExpression := len(words) >= len(cronFields) || words[0][0] == '@'
	if match == nil || hasNoZone || !followsExpression {
		return nil
	}
	return fmt.Errorf("the time zone %.80q cannot follow the expression: remove it, and pass it with the option cluster.In", match[1])
}
