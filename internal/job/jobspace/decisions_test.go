package jobspace

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio/read"
	"github.com/catga/catga-go/internal/wire"
)

func TestVerdicts(t *testing.T) {
	own, other := wire.JobKey("own"), wire.JobKey("other")
	notes := func(notes string) string { return `{"state":"done","steps":{"catga:notes":` + notes + `}}` }
	running, ended := relative{exists: true, mayRun: true}, relative{exists: true}
	collect := func(step, outcome string) relative {
		r := relative{exists: true, mayRun: true, collected: map[string]bool{}}
		r.addSteps(map[string]json.RawMessage{wire.JobOutcomePrefix + step: []byte(outcome)})
		return r
	}
	collected, collectedFailure := collect(own+" 2", `{"state":"done"}`), collect(own, `{"state":"failed","code":500}`)
	for name, c := range map[string]struct {
		key, data string
		other     relative
		want      verdict
	}{
		"done":                      {own, `{"state":"done"}`, relative{}, remove},
		"rejected":                  {own, `{"state":"failed","code":404}`, relative{}, remove},
		"dead letter":               {own, `{"state":"failed","code":500}`, relative{}, keep},
		"canceled":                  {own, `{"state":"canceled"}`, relative{}, keep},
		"waiting":                   {own, `{"state":"waiting"}   `, relative{}, keep},
		"running":                   {own, `{"state":"running"}`, relative{}, keep},
		"tombstone":                 {own, `{"reused":true,"retention":1}`, relative{}, remove},
		"canceled and dropped":      {own, `{"state":"canceled","acked":true}`, relative{}, remove},
		"kept for a predecessor":    {own, `{"state":"done","keep":"2200-01-01T00:00:00Z"}`, relative{}, keep},
		"parent has an old failure": {own, notes(`{"parent":"other"}`), collectedFailure, postpone},
		"malformed":                 {own, `{"state":"done"`, relative{}, keep},
		"unknown key":               {"other", `{"state":"done"}`, relative{}, keep},
		"explicit retention":        {own, `{"state":"done","retention":120000000000}`, relative{}, keep},
		"awaited":                   {own, notes(`{"awaited":true}`), relative{}, keep},
		"parent is running":         {own, notes(`{"parent":"other"}`), running, postpone},
		"parent has the outcome":    {own, notes(`{"parent":"other"}`), collected, remove},
		"parent has ended":          {own, notes(`{"parent":"other"}`), ended, remove},
		"parent is gone":            {own, notes(`{"parent":"other"}`), relative{}, remove},
		"waiter is running":         {own, notes(`{"waiters":{"` + other + `":"timer"}}`), running, postpone},
		"page of a record":          {wire.JobPageKey(other, "G", 0), `{}`, ended, postpone},
		"page without a record":     {wire.JobPageKey(other, "G", 0), `{}`, relative{}, remove},
		"pointer to a run":          {own, `{"state":"series","series":{"next":{"id":"other"}}}`, ended, postpone},
		"pointer to nothing":        {own, `{"state":"series","series":{"current":{"id":"other"}}}`, relative{}, remove},
	} {
		p := planner{relatives: map[string]relative{other: c.other}, removed: map[string]bool{}}
		if got := p.decide(classify(read.Message{Subject: "$KV.b." + c.key, Data: []byte(c.data)}, time.Now())); got != c.want {
			t.Errorf("%s: verdict %d, want %d", name, got, c.want)
		}
	}
}

func TestSegmentStaysWhileItsRecordsDo(t *testing.T) {
	p := planner{removed: map[string]bool{}}
	for _, c := range []struct {
		records class
		want    verdict
	}{{needed, keep}, {finishedJob, remove}} {
		for range wire.JobIndexSpan / 2 {
			p.decide(entry{class: c.records})
		}
		if got := p.decide(entry{class: indexSegment}); got != c.want {
			t.Errorf("after records of class %d: verdict %d, want %d", c.records, got, c.want)
		}
	}
}

func TestAdmission(t *testing.T) {
	const limit = 32 << 20 // New jobs may take 31 MiB.
	now := time.Now()
	for name, c := range map[string]struct {
		bytes, pending, size int64
		age                  time.Duration
		fresh                bool
		want                 admission
	}{
		"recent measurement":        {size: 500, want: granted},
		"old measurement":           {size: 500, age: 2 * time.Second, want: needsMeasure},
		"share is used up":          {pending: 1 << 20, size: 500, want: needsMeasure},
		"too much is in flight":     {pending: 1 << 20, size: 500, fresh: true, want: needsMeasure},
		"large record":              {bytes: 30 << 20, size: 1 << 20, fresh: true, want: granted},
		"full":                      {bytes: 31 << 20, size: 1, fresh: true, want: needsSpace},
		"full, but maybe no longer": {bytes: 31 << 20, size: 1, want: needsMeasure},
	} {
		l := ledger{usage: usage{bytes: c.bytes, limit: limit}, measured: now.Add(-c.age), admitted: c.pending}
		if got := l.admit(c.size, false, c.fresh, now); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

func TestLimits(t *testing.T) {
	raised := map[string]string{wire.JobLimitMetadata: "1000/2001"}
	for _, c := range []struct {
		config jetstream.StreamConfig
		want   string
	}{
		{jetstream.StreamConfig{MaxBytes: 1000}, "1000 1000"},
		{jetstream.StreamConfig{MaxBytes: 2001, Metadata: raised}, "1000 2001"},
		{jetstream.StreamConfig{MaxBytes: 2000, Metadata: raised}, "2000 2000"},
		{jetstream.StreamConfig{MaxBytes: 1000, MaxMsgs: 5}, "250 250"},
	} {
		u := usageOf(&jetstream.StreamInfo{Config: c.config, State: jetstream.StreamState{Msgs: 2, Bytes: 100}})
		if got := fmt.Sprint(u.limit, u.capacity); got != c.want {
			t.Errorf("%+v: limit and capacity are %s, want %s", c.config, got, c.want)
		}
	}
}

func TestCursorRevisitsPostponedEntries(t *testing.T) {
	u := usage{now: time.Now()}
	var c cursor
	for seq := range uint64(5001) {
		c.advance(entry{seq: seq + 1}, min(verdict(seq), postpone), u)
	}
	if c.rewindIfDue(u.now.Add(4 * time.Second)); c.Next != 5002 {
		t.Errorf("rewound to %d too early", c.Next)
	}
	if c.rewindIfDue(u.now.Add(5 * time.Second)); c.Next != 2 {
		t.Errorf("rewound to %d, want 2", c.Next)
	}
}
