package cron

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestCheckDialectGivesTheLineToWrite(t *testing.T) {
	for spec, want := range map[string][]string{
		"0 12 * * ? *":         {"0 12 * * *", "0 12 * * * *"},
		"0 12 ? * 2 *":         {"0 12 * * mon", "0 12 * * 2 *"},
		"0/15 8 ? * 2-6/2,7 *": {"0/15 8 * * mon-fri/2,sat", "0/15 8 * * 2-6/2,7 *"},
		"TZ=UTC 0 12 * * ? *":  {"TZ=UTC 0 12 * * *", "TZ=UTC 0 12 * * * *"},

		"0 16 */2 * 6":          {"0 16 * * 6", "0 16 1-31/2 * 6"},
		"0 0 1-7 * */7":         {"0 0 * * */7", "0 0 1-7 * 0-6/7"},
		"0 0 */2 * */2":         {"0 0 * * */2", "0 0 1-31/2 * 0-6/2"},
		"0 0 16 */2,10 * sat":   {"0 0 16 * * sat", "0 0 16 1-31/2,10 * sat"},
		"TZ=UTC 0 16 */2 * 0-6": {"TZ=UTC 0 16 * * 0-6", "TZ=UTC 0 16 1-31/2 * 0-6"},

		"0 0 12 * * ?": nil, "0 0 12 ? * mon": nil, "0 12 * * ?": nil, "TZ=UTC 0 12 * ? *": nil,
		"0 16 */2 * *": nil, "0 16 */2 * ?": nil, "0 16 */1 * 6": nil, "0 16 1-31/2 * 6": nil, "*/5 */2 1 */3 6": nil,
		"@daily": nil, "@every 5m": nil,
	} {
		if _, _, err := Parse(spec, ""); err != nil {
			t.Errorf("Parse(%q) = %v, want nil", spec, err)
		}

		err := CheckDialect(spec)
		if got := listSuggestions(t, err); !slices.Equal(got, want) || (err == nil) != (want == nil) {
			t.Errorf("CheckDialect(%q) = %v, want the suggestions %q", spec, err, want)
		}
	}
}

func TestParseTranslatesAnInvalidLineOfAWS(t *testing.T) {
	for spec, want := range map[string]string{
		"0 18 ? * MON-FRI *":       `write "0 18 * * MON-FRI"`,
		"TZ=UTC 0 8 25 * ? *":      `write "TZ=UTC 0 8 25 * *"`,
		"15 10 * * ? 2030":         `write "15 10 * * *", and check the year`,
		"15 10 ? * 6L *":           "L, W and #",
		"15 10 L * ? *":            "L, W and #",
		"0 0 25 * * ? not-a-field": "found 7 fields",
	} {
		_, _, err := Parse(spec, "")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%q) = %v, want an error with %q", spec, err, want)
		}
		listSuggestions(t, err)
	}
}

// listSuggestions returns the lines that err says to write, and checks that they are accepted.
func listSuggestions(t *testing.T, err error) (lines []string) {
	t.Helper()
	for _, match := range regexp.MustCompile(`write "([^"]*)"`).FindAllStringSubmatch(fmt.Sprint(err), -1) {
		line := match[1]
		if _, _, err := Parse(line, ""); err != nil || CheckDialect(line) != nil {
			t.Errorf("the suggestion %q is refused: %v, %v", line, err, CheckDialect(line))
		}
		lines = append(lines, line)
	}
	return lines
}

func TestTrailingZoneSuggestsIn(t *testing.T) {
	for spec, want := range map[string]bool{
		"0 3 * * * Europe/Berlin": true, "0 0 3 * * * UTC": true, "0 3 * * mon CEST": true, "@daily TZ=Asia/Tokyo": true,
		"0 3 * * * +02:00": true, "0 3 * * * America/Argentina/Buenos_Aires": true,
		"0 25 * * SAT": false, "0 25 * * mon/2": false, "0 3 * * mon/wed": false, "0 3 * * * 2030": false, "@every 5m UTC": false,
	} {
		if _, _, err := Parse(spec, ""); err == nil || strings.Contains(err.Error(), "cluster.In") != want {
			t.Errorf("Parse(%q) = %v, want an error that suggests In: %v", spec, err, want)
		}
	}
}
