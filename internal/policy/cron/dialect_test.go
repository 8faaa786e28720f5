package cron

import (
	"strings"
	"testing"
)

func TestLooksLikeAWS(t *testing.T) {
	for spec, want := range map[string]bool{
		"0 12 * * ? *": true, "0 12 ? * 2 *": true, "TZ=UTC 0 12 * * ? *": true,
		"0 0 12 * * ?": false, "0 0 12 ? * mon": false, "0 12 * * ?": false, "TZ=UTC 0 12 * ? *": false, "@daily": false,
	} {
		if _, _, err := Parse(spec, ""); err != nil {
			t.Errorf("Parse(%q) = %v, want nil", spec, err)
		}
		if got := LooksLikeAWS(spec); got != want {
			t.Errorf("LooksLikeAWS(%q) = %v, want %v", spec, got, want)
		}
	}
}

func TestJoinsDaysUnlikeLinux(t *testing.T) {
	for spec, want := range map[string]bool{
		"0 16 */2 * 6": true, "0 0 1-7 * */7": true, "0 0 */2 * */2": true, "0 0 16 */2,10 * sat": true, "TZ=UTC 0 16 */2 * 0-6": true,
		"0 16 */2 * *": false, "0 16 */2 * ?": false, "0 16 */1 * 6": false, "0 16 1-31/2 * 6": false, "*/5 */2 1 */3 6": false,
		"@daily": false, "@every 5m": false,
	} {
		line, _, err := Parse(spec, "")
		if err != nil {
			t.Fatalf("Parse(%q) = %v, want nil", spec, err)
		}
		if got := JoinsDaysUnlikeLinux(line); got != want {
			t.Errorf("JoinsDaysUnlikeLinux(%q) = %v, want %v", line, got, want)
		}
	}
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
