package filestore

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server/avl"
)

// parseRecords turns "a1" into message 1 of the subject a, and "-1" into its tombstone. The time of each is its number.
func parseRecords(text string) (records []record) {
	for field := range strings.FieldsSeq(text) {
		seq := must(strconv.ParseUint(field[1:], 10, 64))
		r := record{stamp: stamp{seq, int64(seq)}, isTombstone: field[0] == '-'}
		if !r.isTombstone {
			r.subject = []byte(field[:1])
		}
		records = append(records, r)
	}
	return records
}

// makeIndex returns the index of a stream that has the given messages.
func makeIndex(last uint64, messages string) streamIndex {
	x := streamIndex{last: stamp{last, int64(last)}, subjects: map[string]bool{}}
	for _, r := range parseRecords(messages) {
		x.subjects[string(r.subject)] = true
		x.blocks = append(x.blocks, indexedBlock{Range{r.seq, r.seq}, &avl.SequenceSet{}})
	}
	return x
}

func TestPlanBurial(t *testing.T) {
	synced := burialRules{limit: 1}
	lazy := burialRules{limit: 1, mayLackWrites: true}
	replica := burialRules{limit: 1, mayLackWrites: true, isReplicated: true}
	full := burialRules{limit: 1, savesSpace: true}
	fullTopic := burialRules{limit: 1, savesSpace: true, maxMessages: 2}
	older := makeIndex(3, "b1")
	older.last.time = 1

	for name, c := range map[string]struct {
		records    string
		index      streamIndex
		rules      burialRules
		want       []uint64
		dropsIndex bool
		lostEnd    uint64
	}{
		"nothing overwritten":         {records: "a1 b2 -2", rules: synced},
		"live successor":              {records: "a1 b2 a3", rules: lazy, want: []uint64{1}},
		"deleted successor":           {records: "a1 a2 -2 b3", rules: lazy, want: []uint64{1}},
		"deleted last message":        {records: "b1 a2 a3 -3", rules: synced, want: []uint64{2, 3}},
		"second start":                {records: "b1 a2 a3 -3 -2 -3", rules: synced},
		"no proof":                    {records: "a1 b3", index: makeIndex(1, "a1"), rules: synced},
		"key deleted before index":    {records: "a1 b3", index: makeIndex(3, "b3"), rules: lazy, want: []uint64{1}},
		"key deleted after index":     {records: "a1 b3", index: makeIndex(3, "a2 b3"), rules: synced, want: []uint64{1}},
		"successor may be lost":       {records: "a1 a2 b4", index: makeIndex(4, "a3 b4"), rules: lazy, want: []uint64{1}, dropsIndex: true},
		"lost end":                    {records: "a1 b2", index: makeIndex(4, "b2 a4"), rules: synced, dropsIndex: true, lostEnd: 4},
		"lost end of a replica":       {records: "a1 b2", index: makeIndex(4, "b2 a4"), rules: replica, dropsIndex: true},
		"numbers issued again":        {records: "b1 a2 c3", index: older, rules: replica},
		"numbers repeat in blocks":    {records: "a1 a2 b1", rules: replica},
		"value from a higher limit":   {records: "a1 a2 -2", index: makeIndex(2, "a1"), rules: synced},
		"index within an overwrite":   {records: "a1 a2 -2 b3", index: makeIndex(2, "a1 a2"), rules: synced, want: []uint64{1}},
		"limit of two":                {records: "a1 a2 a3 b4 a5", rules: burialRules{limit: 2}, want: []uint64{1, 2}},
		"limit of two with deletions": {records: "a1 a2 -2 a3", rules: burialRules{limit: 2}},

		"full disk":                      {records: "a1 b2 a3", rules: full},
		"full disk, deleted successor":   {records: "a1 b2 a3 -3 b4", rules: full, want: []uint64{1}},
		"full disk, successor is gone":   {records: "a1 b3", index: makeIndex(3, "b3"), rules: full, want: []uint64{1}},
		"full disk, limit of the stream": {records: "b1 a2 a3", rules: fullTopic, want: []uint64{2}},
	} {
		h := newHistory(c.index)
		for _, r := range parseRecords(c.records) {
			h.add(r)
		}

		got := h.planBurial(c.rules)
		if !slices.Equal(got.tombstones, c.want) || got.dropsIndex != c.dropsIndex || got.lostEnd != c.lostEnd {
			t.Errorf("%s: planBurial() = %+v, want the tombstones %v, dropsIndex %v and lostEnd %d",
				name, got, c.want, c.dropsIndex, c.lostEnd)
		}

		// A kill can come after the tombstones and before the removal of the index.
		for _, seq := range got.tombstones {
			h.add(record{stamp: stamp{seq, got.time}, isTombstone: true})
		}
		if again := h.planBurial(c.rules); len(again.tombstones) > 0 || again.dropsIndex != got.dropsIndex {
			t.Errorf("%s: a second planBurial() = %+v, want no tombstones and dropsIndex %v", name, again, got.dropsIndex)
		}
	}
}
