package queue

import (
	"errors"
	"testing"
	"time"

	"github.com/catga/catga-go/internal/natsio/read"
)

func TestRecordReaderGroupsMessages(t *testing.T) {
	for name, tt := range map[string]struct {
		unread      int
		expectsMore bool
		waited      time.Duration
		lastErr     error
		want        int
		wantRead    bool
	}{
		"too few to share a read":   {unread: minRecordsPerRead - 1, want: minRecordsPerRead - 1},
		"a whole pull":              {unread: 10, want: 10, wantRead: true},
		"more are about to arrive":  {unread: 10, expectsMore: true, waited: gatherTime - 1},
		"they have not arrived":     {unread: 10, expectsMore: true, waited: gatherTime, want: 10, wantRead: true},
		"enough have arrived":       {unread: enoughRecords, expectsMore: true, want: enoughRecords, wantRead: true},
		"more than one read covers": {unread: read.MaxLastEach + 1, want: read.MaxLastEach, wantRead: true},
		"after a failure":           {unread: 10, lastErr: errors.New("denied"), want: 10},
		"after a lagging replica":   {unread: 10, lastErr: read.ErrLagging, want: 10, wantRead: true},
	} {
		var r recordReader
		r.endRead(tt.lastErr, start)
		for range tt.unread {
			r.add(&message{})
		}

		group, mustRead := r.takeGroup(tt.expectsMore, start)
		if tt.waited > 0 {
			group, mustRead = r.takeGroup(tt.expectsMore, start.Add(tt.waited))
		}
		if len(group) != tt.want || mustRead != tt.wantRead || len(r.unread) != tt.unread-tt.want {
			t.Errorf("%s: it takes %d, leaves %d and reads: %t, want %d and %t", name, len(group), len(r.unread), mustRead, tt.want, tt.wantRead)
		}
		if next, _ := r.takeGroup(false, start); mustRead && len(next) > 0 {
			t.Errorf("%s: a second group starts during the read", name)
		}
	}
}
