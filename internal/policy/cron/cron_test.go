package cron

import (
	"strings"
	"testing"
	"time"
)

func TestParse(t *testing.T) {
	for _, c := range []struct{ spec, zone, line, inZone string }{
		{"0 0 3 * * *", "", "0 0 3 * * *", ""},
		{"30 3 * * mon-fri", "Europe/Berlin", "0 30 3 * * mon-fri", "Europe/Berlin"},
		{"'30 3 ? JAN,JUL MON'\n", " \"Europe/Berlin\"\r\n", "0 30 3 ? JAN,JUL MON", "Europe/Berlin"},
		{"0\t0  3 * * *", "", "0 0 3 * * *", ""},
		{"*/5 8-18/2 1,15 * *", "utc", "0 */5 8-18/2 1,15 * *", "UTC"},
		{"0 3 * * 7", "", "0 0 3 * * 0", ""},
		{"0 3 * * mon-sun", "", "0 0 3 * * 1,2,3,4,5,6,0", ""},
		{"0 3 * * 5-7/2,wed", "", "0 0 3 * * 5,0,wed", ""},
		{"0 22-2 * nov-feb sat-mon", "", "0 0 22,23,0,1,2 * 11,12,1,2 6,0,1", ""},
		{"TZ=Asia/Tokyo @daily", "UTC", "@daily", "Asia/Tokyo"},
		{"\ufeff“@Midnight”", "", "@midnight", ""},
		{"@every 90s", "Local", "@every 90s", ""},
		{"@EVERY 1h 30m", "", "@every 1h30m", ""},
		{"@at 2027-01-01T00:00:00+01:00", "UTC", "@at 2027-01-01T00:00:00+01:00", ""},
		{"@daily", "Local", "@daily", "Local"},
	} {
		if line, inZone, err := Parse(c.spec, c.zone); line != c.line || inZone != c.inZone || err != nil {
			t.Errorf("%q in %q: %q in %q, %v; want %q in %q", c.spec, c.zone, line, inZone, err, c.line, c.inZone)
		}
	}
}

// An error names what is wrong, and says what to write.
func TestErrors(t *testing.T) {
	for _, c := range []struct{ spec, zone, wrong, use string }{
		{"", "", `""`, "@daily"},
		{" \"\"\n", "", `""`, "@daily"},
		{"CRON_TZ=Asia/Tokyo", "", "CRON_TZ=Asia/Tokyo", "@daily"},
		{"3 * *", "", "3 fields", "minute, hour"},
		{"0 0 3 * * * 2027", "", "7 fields", "minute, hour"},
		{"60 3 * * *", "", `minute is "60"`, "0 to 59"},
		{"-1 3 * * *", "", `minute is "-1"`, "0 to 59"},
		{"0 , * * *", "", `hour is ","`, "0 to 23"},
		{"0 3 0 * *", "", `day is "0"`, "1 to 31"},
		{"0 3 L * *", "", `day is "L"`, "1 to 31"},
		{"0 3 * 1-13 *", "", `month is "1-13"`, "jan to dec"},
		{"0 3 * * *-5", "", `weekday is "*-5"`, "sun to sat"},
		{"0 3 * * 8", "", `weekday is "8"`, "sun to sat"},
		{"*/0 3 * * *", "", `minute is "*/0"`, "0 to 59"},
		{"*/90 * * * *", "", `minute is "*/90"`, "0 to 59"},
		{"0 3/ * * *", "", `hour is "3/"`, "0 to 23"},
		{"0 1-2-3 * * *", "", `hour is "1-2-3"`, "0 to 23"},
		{"@reboot", "", "@reboot", "@daily"},
		{"@daily 3", "", "@daily 3", "alone"},
		{"@at noon", "", `"noon"`, "2030-01-31T15:04:05Z"},
		{"@at 9999-01-01T00:00:00Z", "", "9999", "2261"},
		{"@every 5", "", `"5"`, "5m"},
		{"@every", "", `""`, "5m"},
		{"@every 1.5s", "", "1.5s", "whole seconds"},
		{"@every 999ms", "", "999ms", "whole seconds"},
		{"@every 2000000h", "", "2000000h", "100 years"},
	} {
		if line, _, err := Parse(c.spec, c.zone); err == nil || !strings.Contains(err.Error(), c.wrong) || !strings.Contains(err.Error(), c.use) {
			t.Errorf("%q in %q: %q, %v", c.spec, c.zone, line, err)
		}
	}
}

func TestZone(t *testing.T) {
	now := time.Date(2026, 12, 24, 3, 0, 0, 0, time.UTC)
	load := func(name string) *time.Location {
		zone, err := time.LoadLocation(name)
		if err != nil {
			t.Fatal(err)
		}
		return zone
	}
	for _, c := range []struct {
		zone *time.Location
		want string
	}{
		{nil, "UTC"},
		{time.UTC, "UTC"},
		{load("Europe/Berlin"), "Europe/Berlin"},
		{load("Asia/Kolkata"), "Asia/Kolkata"},
		{load("Etc/GMT+8"), "Etc/GMT+8"},
		{time.FixedZone("", 0), ""},
		{time.FixedZone("utc", 0), "UTC"},
		{time.FixedZone("+00:00", 0), "UTC"},
		{time.FixedZone("Local", 0), "UTC"},
		{time.FixedZone("UTC", 8*60*60), "Etc/GMT-8"},
		{time.FixedZone("CST", 8*60*60), "Etc/GMT-8"},
		{time.FixedZone("EST", -5*60*60), "EST"},
		{time.FixedZone("CET", 60*60), "Etc/GMT-1"}, // CET of the server has summer time
		{time.FixedZone("Local", -12*60*60), "Etc/GMT+12"},
		{time.FixedZone("Local", 5*60*60+30*60), "Local"},
		// The server knows none of these.
		{time.FixedZone("CST", 0), "CST +00:00"}, // from time.Parse, which does not know it either
		{time.FixedZone("WET", 0), "WET +00:00"},
		{time.FixedZone("", 5*60*60+30*60), " +05:30"},
		{time.FixedZone("", 15*60*60), " +15:00"},
	} {
		if got := Zone(c.zone, now); got != c.want {
			t.Errorf("%v: %q, want %q", c.zone, got, c.want)
		}
	}
}
