package jobrecord

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strconv"
	"unicode/utf8"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/wire"
)

// A plain job has two records: the one of its start, and the one with its result. Reflection over the many fields that
// they lack would take a quarter of a worker's CPU time, so this file encodes both and decodes the first directly. It
// declines anything that it does not know, including new fields. FuzzPlainCodec holds it to encoding/json.

const notesPrefix = `,"steps":{"` + wire.JobNotesKey + `":{"generation":`

// isPlain reports whether a record has no other fields than those that encodePlain writes.
func (r *Record) isPlain() bool {
	body := r.Input.Body
	if body == nil || body.Text == "" || body.ContentType != "" || body.Data != nil {
		return false
	}
	if len(r.Digests) != 1 || len(r.Steps) > 0 || r.Notes.Incarnation == "" || !utf8.ValidString(r.ID) {
		return false
	}
	var none Record
	rest := *r
	rest.ID, rest.Kind, rest.State = "", "", ""
	rest.Node, rest.Attempt, rest.Attempts = "", 0, nil
	rest.Input.Body, rest.Input.Route, rest.Digests = nil, nil, nil
	rest.Result, rest.Retention, rest.Steps = nil, 0, nil
	rest.Starter, rest.Created, rest.Notes.Incarnation = "", 0, ""
	rest.Revision, rest.Changed, rest.Expires = 0, none.Changed, none.Expires
	return reflect.ValueOf(&rest).Elem().IsZero()
}

func encodePlain(r *Record) ([]byte, error) {
	w := jsonWriter{data: make([]byte, 0, 384+len(r.ID)+len(r.Result)+len(r.Input.Body.Text)*9/8)}
	w.writeString(`{"id":`, r.ID)
	w.writeString(`,"kind":`, r.Kind)
	w.writeString(`,"state":`, string(r.State))
	if r.Node != "" {
		w.writeString(`,"node":`, r.Node)
	}
	w.writeUnlessZero(`,"attempt":`, int64(r.Attempt))
	if len(r.Result) > 0 {
		w.writeValue(`,"result":`, &r.Result)
	}
	w.writeUnlessZero(`,"retention":`, int64(r.Retention))
	w.writeString(`,"input":{"body":{"text":`, r.Input.Body.Text)
	w.data = append(w.data, '}')
	if r.Input.Route != nil {
		w.writeValue(`,"route":`, r.Input.Route)
	}
	w.writeString(`},"digests":[`, r.Digests[0])
	w.data = append(w.data, ']')
	if r.Starter != "" {
		w.writeString(`,"starter":`, r.Starter)
	}
	w.writeUnlessZero(`,"created":`, r.Created)
	if len(r.Attempts) > 0 {
		w.writeValue(`,"attempts":`, &r.Attempts)
	}
	w.writeString(notesPrefix, r.Notes.Incarnation)
	return append(w.data, "}}}"...), w.err
}

// jsonWriter appends values, each after a literal prefix.
type jsonWriter struct {
	data []byte
	err  error
}

func (w *jsonWriter) writeValue(prefix string, v any) {
	encoded, err := json.Marshal(v)
	if err != nil {
		w.err = err
	}
	w.data = append(append(w.data, prefix...), encoded...)
}

func (w *jsonWriter) writeUnlessZero(prefix string, n int64) {
	if n != 0 {
		w.data = strconv.AppendInt(append(w.data, prefix...), n, 10)
	}
}

func (w *jsonWriter) writeString(prefix, text string) {
	data := append(append(w.data, prefix...), '"')
	for i := range len(text) {
		switch c := text[i]; {
		case c == '"', c == '\\':
			data = append(data, '\\', c)
		case c < ' ', c > '~', c == '<', c == '>', c == '&':
			w.writeValue(prefix, text)
			return
		default:
			data = append(data, c)
		}
	}
	w.data = append(data, '"')
}

// decodePlain decodes the first record of a plain job into r, and reports whether data is one.
func decodePlain(data []byte, r *Record) bool {
	p := jsonParser{rest: data}
	r.ID = p.parseString(`{"id":`)
	r.Kind = p.parseString(`,"kind":`)
	r.State = Waiting
	text := p.parseString(`,"state":"waiting","input":{"body":{"text":`)
	if p.failed {
		return false
	}
	route := &Route{To: wire.Target(p.parseString(`},"route":{"to":`))}
	if p.accept(`,"header":{`) {
		route.Header = nats.Header{}
		for more := true; more; more = p.accept(",") {
			name := p.parseString("")
			route.Header[name] = []string{p.parseString(":[")}
			p.expect("]")
		}
		p.expect("}")
	}
	route.From = p.parseString(`,"from":`)
	r.Input = Input{Body: &Body{Text: text}, Route: route}
	r.Digests = []string{p.parseString(`}},"digests":[`)}
	r.Starter = p.parseString(`],"starter":`)
	r.Created = p.parsePositive(`,"created":`)
	r.Notes.Incarnation = p.parseString(notesPrefix)
	p.expect("}}}")
	return !p.failed && len(bytes.TrimLeft(p.rest, " ")) == 0 // The bucket reserves space with trailing blanks.
}

// jsonParser reads values, each after a literal prefix. Once it has failed, its results mean nothing.
type jsonParser struct {
	rest   []byte
	failed bool
}

func (p *jsonParser) accept(literal string) bool {
	if p.failed || len(p.rest) < len(literal) || string(p.rest[:len(literal)]) != literal {
		return false
	}
	p.rest = p.rest[len(literal):]
	return true
}

func (p *jsonParser) expect(literal string) { p.failed = !p.accept(literal) }

func (p *jsonParser) parsePositive(prefix string) int64 {
	p.expect(prefix)
	digits, _, _ := bytes.Cut(p.rest, []byte(","))
	n, err := strconv.ParseInt(string(digits), 10, 64)
	p.failed = p.failed || err != nil || digits[0] < '1'
	p.rest = p.rest[len(digits):]
	return n
}

// parseString accepts only the escapes of a quote and a backslash.
func (p *jsonParser) parseString(prefix string) string {
	p.expect(prefix)
	p.expect(`"`)
	text := make([]byte, 0, 512)
	for i := 0; !p.failed && i+1 < len(p.rest); i++ {
		c := p.rest[i]
		switch {
		case c == '"':
			p.rest = p.rest[i+1:]
			p.failed = !utf8.Valid(text)
			return string(text)
		case c == '\\':
			i++
			c = p.rest[i]
			p.failed = c != '"' && c != '\\'
		case c < ' ':
			p.failed = true
		}
		text = append(text, c)
	}
	p.failed = true
	return ""
}
