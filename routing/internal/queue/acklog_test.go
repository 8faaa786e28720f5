package queue

import (
	"strconv"
	"strings"
	"testing"
)

func TestAckLogKeepsRecentAcks(t *testing.T) {
	for name, tt := range map[string]struct {
		limit, now     int
		isSingleServer bool
		want           string
	}{
		"all":             {limit: 4, now: 11, want: "1234"},
		"the latest":      {limit: 2, now: 11, want: "34"},
		"the young":       {limit: 4, now: 12, want: "234"},
		"none are left":   {limit: 4, now: 15},
		"a single server": {limit: 4, now: 11, isSingleServer: true},
	} {
		log := ackLog{limit: tt.limit, keepTicks: 10}
		for tick := 1; tick <= 4; tick++ {
			log.remember(strconv.Itoa(tick), !tt.isSingleServer, tick)
		}
		log.forgetOld(tt.now)

		var subjects []string
		for _, sent := range log.recent {
			subjects = append(subjects, sent.subject)
		}
		if got := strings.Join(subjects, ""); got != tt.want {
			t.Errorf("%s: it keeps %q, want %q", name, got, tt.want)
		}
	}
}

func TestAckLogConfirmsTheLatestAck(t *testing.T) {
	var log ackLog
	log.setLatest("a")
	if first, second := log.takeUntried(), log.takeUntried(); first != "a" || second != "" {
		t.Errorf("takeUntried() = %q and then %q, want a and then nothing", first, second)
	}

	log.setLatest("b")
	log.noteConfirmed("a")
	if log.latest != "b" {
		t.Errorf("after an earlier confirmation, latest = %q, want b", log.latest)
	}

	log.noteConfirmed("b")
	if log.latest != "" {
		t.Errorf("after its confirmation, latest = %q, want nothing", log.latest)
	}
}
