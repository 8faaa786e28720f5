package cron

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/catga/catga-go/internal/setting"
)

// The positions in an expression of six fields.
const (
	hourField    = 2
	monthField   = 4
	weekdayField = 5
)

// CheckDialect returns an error if a spec that [Parse] accepts would fire at other times in the scheduler that it was probably
// written for. The error has the line to write instead.
func CheckDialect(spec string) error {
	words := strings.Fields(setting.Clean(spec))
	var zone []string
	if len(words) > 0 && strings.Contains(words[0], "TZ=") {
		zone, words = words[:1], words[1:]
	}

	switch {
	case looksLikeAWS(words):
		withSeconds := strings.ReplaceAll(formatLine(zone, words), "?", "*")
		return fmt.Errorf("%.200q: %w; if you mean the second, write %.200q", spec, explainAWS(zone, words), withSeconds)
	case joinsDaysUnlikeLinux(words):
		return fmt.Errorf("%.200q: %w", spec, explainSteppedDay(zone, words))
	}
	return nil
}

func formatLine(zone, words []string) string { return strings.Join(slices.Concat(zone, words), " ") }

// looksLikeAWS reports whether an expression was probably written for Amazon EventBridge, whose six fields begin with the minute
// and end with the year. That dialect requires a question mark in one of its day fields, which are the hour and the month here.
func looksLikeAWS(words []string) bool {
	return len(words) == len(cronFields) && (words[hourField] == "?" || words[monthField] == "?")
}

// awsWeekday matches the number of a weekday, but not a step, which follows a slash.
var awsWeekday = regexp.MustCompile(`(^|[,-])[1-7]\b`)

// explainAWS translates an expression of Amazon EventBridge. Its weekdays are numbered from 1 for Sunday, so they become names.
func explainAWS(zone, words []string) error {
	const problem = "this is the dialect of AWS, but the first of six fields is the second here, not the minute"
	line, year := slices.Clone(words[:len(words)-1]), words[len(words)-1]
	for i := range line {
		line[i] = strings.ReplaceAll(line[i], "?", "*")
	}
	weekday := &line[len(line)-1]
	*weekday = awsWeekday.ReplaceAllStringFunc(*weekday, func(match string) string {
		separator, digit := match[:len(match)-1], match[len(match)-1:]
		n, _ := strconv.Atoi(digit)
		return separator + cronFields[weekdayField].names[n-1]
	})

	if _, err := parseFields(line); err != nil {
		return errors.New(problem + ": use five fields without the year, and check days such as L, W and # in the handler")
	}
	if year != "*" {
		return fmt.Errorf("%s: write %.200q, and check the year in the handler", problem, formatLine(zone, line))
	}
	return fmt.Errorf("%s: write %.200q", problem, formatLine(zone, line))
}

// joinsDaysUnlikeLinux reports whether an expression has two day fields of which a date must match only one here, but both in
// the cron of Linux and BSD. That cron takes any field that begins with a star for unrestricted, including */2.
func joinsDaysUnlikeLinux(words []string) bool {
	if len(words) < len(cronFields)-1 || strings.HasPrefix(words[0], "@") {
		return false
	}

	day, weekday := words[len(words)-3], words[len(words)-1]
	beginsWithStar := strings.HasPrefix(day, "*") || strings.HasPrefix(weekday, "*")
	return beginsWithStar && !isWildcard(day) && !isWildcard(weekday)
}

// explainSteppedDay gives a line for each meaning of an expression that joinsDaysUnlikeLinux.
func explainSteppedDay(zone, words []string) error {
	day, weekday := len(words)-3, len(words)-1

	both := slices.Clone(words)
	both[day] = "*"

	either := slices.Clone(words)
	either[day] = strings.ReplaceAll(words[day], "*", "1-31")
	either[weekday] = strings.ReplaceAll(words[weekday], "*", "0-6")

	return fmt.Errorf("a date must match both the day and the weekday in the cron of Linux, but only one of them here: "+
		"for both, write %.200q and check the day in the handler; for either, write %.200q",
		formatLine(zone, both), formatLine(zone, either))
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
