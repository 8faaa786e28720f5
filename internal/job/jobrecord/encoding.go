package jobrecord

import (
	"encoding/json"
	"errors"
	"strings"
	"unicode/utf8"

	"github.com/catga/catga-go/internal/wire"
)

// storedRecord overrides the fields of a record that are stored differently. It spares Encode a copy of the record.
type storedRecord struct {
	*Record
	RawID []byte                     `json:"raw_id,omitempty"`
	Steps map[string]json.RawMessage `json:"steps,omitempty"`
}

// storedLife is the stored form of [Life]. A release without rounds would run a later one with the input of the first.
// So the notes claim pages that do not exist, which makes that release refuse the job, and the true values are here.
type storedLife struct {
	Life
	Paged bool `json:"paged,omitempty"`
	Pages int  `json:"pages,omitempty"`
}

// withStoredLife returns a copy of the record that has its life among the steps.
func (r *Record) withStoredLife() (*Record, error) {
	stored := new(*r)
	life := storedLife{Life: r.Life}
	if r.Life.Round != "" {
		life.Paged = r.Notes.Paged
		life.Pages = r.Notes.Pages
		stored.Notes.Paged = !r.IsFinal()
		stored.Notes.Pages = r.Life.FalsePages
	}
	data, err := json.Marshal(&life)
	stored.Steps = WithEntry(r.Steps, wire.JobLifeKey, json.RawMessage(data))
	return stored, err
}

// extractLife is the inverse of withStoredLife.
func (r *Record) extractLife() error {
	if r.Steps[wire.JobLifeKey] == nil {
		return nil
	}
	var life storedLife
	err := r.extractStep(wire.JobLifeKey, &life)
	r.Life = life.Life
	if life.Round != "" {
		r.Notes.Paged = life.Paged
		r.Notes.Pages = life.Pages
	}
	return err
}

// Encode returns the stored form of a record.
func Encode(record *Record) ([]byte, error) {
	if record.isPlain() {
		return encodePlain(record)
	}
	return encodeAny(record)
}

func encodeAny(record *Record) (_ []byte, err error) {
	if !record.Life.isEmpty() {
		if record, err = record.withStoredLife(); err != nil {
			return nil, err
		}
	}
	r := storedRecord{Record: record, Steps: record.Steps}
	notes, err := json.Marshal(&r.Notes)
	if err != nil {
		return nil, err
	}
	if string(notes) != "{}" {
		r.Steps = WithEntry(r.Steps, wire.JobNotesKey, json.RawMessage(notes))
	}
	if !r.Flow.isEmpty() {
		flow, err := json.Marshal(&r.Flow)
		if err != nil {
			return nil, err
		}
		r.Steps = WithEntry(r.Steps, wire.JobFlowKey, json.RawMessage(flow))
	}
	if !utf8.ValidString(r.ID) {
		r.RawID = []byte(r.ID)
	}
	return json.Marshal(&r)
}

// Decode parses the stored form of a record. A deleted entry has no data, and yields the zero record.
func Decode(data []byte) (r Record, err error) {
	if decodePlain(data, &r) {
		return r, nil
	}
	return decodeAny(data)
}

func decodeAny(data []byte) (r Record, err error) {
	if len(data) == 0 {
		return r, nil
	}
	if err := json.Unmarshal(data, &r); err != nil {
		return r, err
	}
	if r.RawID != nil {
		r.ID = string(r.RawID)
	}
	err = errors.Join(r.extractStep(wire.JobNotesKey, &r.Notes), r.extractStep(wire.JobFlowKey, &r.Flow), r.extractLife())
	return r, err
}

// extractStep moves an entry that is not a step out of the steps.
func (r *Record) extractStep(key string, v any) error {
	data, ok := r.Steps[key]
	if !ok {
		return nil
	}
	delete(r.Steps, key)
	return json.Unmarshal(data, v)
}

// Truncate returns a copy of at most limit bytes of text, so that the rest can be garbage collected.
func Truncate(text string, limit int) string {
	return strings.Clone(strings.ToValidUTF8(text[:min(len(text), limit)], ""))
}
