// Package fakesql is a database for tests, so that they need no other module. It knows only the statements of package
// sqltx and accepts all others. The tests in integration_test/sql use real databases.
package fakesql

import (
	"bytes"
	"context"
	"database/sql/driver"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
)

// New returns an empty database for sql.OpenDB.
func New() driver.Connector { return NewWithFaults(func(string) error { return nil }) }

// NewWithFaults is like New, but calls before ahead of each statement. If that blocks, so does the statement, whatever
// its context. If it returns an error, the statement fails.
func NewWithFaults(before func(statement string) error) driver.Connector {
	return &memory{before: before, handled: map[string]bool{}}
}

type memory struct {
	before func(statement string) error

	mu      sync.Mutex
	ids     int64
	outbox  [][]driver.Value // id, subject, message
	handled map[string]bool
}

func (m *memory) Connect(context.Context) (driver.Conn, error) { return &conn{memory: m}, nil }
func (m *memory) Driver() driver.Driver                        { return nil }

// conn is a connection, with the rows that its transaction has written.
type conn struct {
	*memory
	outbox  [][]driver.Value
	handled []string
}

func (c *conn) Prepare(query string) (driver.Stmt, error) {
	if err := c.before(query); err != nil {
		return nil, err
	}
	return &statement{c, query}, nil
}

func (c *conn) Close() error              { return nil }
func (c *conn) Begin() (driver.Tx, error) { return c, nil }

func (c *conn) Rollback() error {
	c.outbox, c.handled = nil, nil
	return nil
}

func (c *conn) Commit() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.memory.outbox = append(c.memory.outbox, c.outbox...)
	for _, id := range c.handled {
		c.memory.handled[id] = true
	}
	return c.Rollback()
}

type statement struct {
	*conn
	text string
}

func (s *statement) Close() error  { return nil }
func (s *statement) NumInput() int { return -1 }

func (s *statement) Exec(args []driver.Value) (driver.Result, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case strings.Contains(s.text, "INTO catga_outbox"):
		for ; len(args) >= 2 && args[0] != ""; args = args[2:] {
			s.ids++
			s.outbox = append(s.outbox, []driver.Value{s.ids, args[0], args[1]})
		}
	case strings.Contains(s.text, "INTO catga_inbox"):
		id := string(args[0].([]byte))
		if s.memory.handled[id] {
			return driver.RowsAffected(0), nil
		}
		s.handled = append(s.handled, id)
	case strings.HasPrefix(s.text, "DELETE FROM catga_outbox"):
		s.memory.outbox = slices.DeleteFunc(s.memory.outbox, func(row []driver.Value) bool { return slices.Contains(args, row[0]) })
	}
	return driver.RowsAffected(1), nil
}

func (s *statement) Query(args []driver.Value) (driver.Rows, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, rest, ok := strings.Cut(s.text, "WHERE id > "); ok {
		return s.findNext(rest)
	}
	result := &rows{}
	for _, row := range s.memory.outbox {
		switch {
		case strings.HasPrefix(s.text, "SELECT id, subject, message FROM catga_outbox"):
			result.left = append(result.left, row)
		case strings.HasPrefix(s.text, "SELECT id FROM catga_outbox"):
			result.left = append(result.left, row[:1])
		case strings.HasPrefix(s.text, "SELECT substr(message") && bytes.HasPrefix(row[2].([]byte), args[0].([]byte)):
			result.left = append(result.left, []driver.Value{args[0], row[1], row[0], row[0]})
		case strings.HasPrefix(s.text, "SELECT message FROM catga_outbox") && row[0] == args[0]:
			result.left = append(result.left, row[2:])
		}
	}
	if strings.Contains(s.text, "ORDER BY id DESC") {
		slices.Reverse(result.left)
	}
	return result, nil
}

// findNext returns the transaction's first row after the ID with which text begins.
func (s *statement) findNext(text string) (driver.Rows, error) {
	var after int64
	_, err := fmt.Sscan(text, &after)
	next := []driver.Value{int64(0), nil}
	if i := slices.IndexFunc(s.outbox, func(row []driver.Value) bool { return row[0].(int64) > after }); i >= 0 {
		next = []driver.Value{s.outbox[i][0], s.outbox[i][2]}
	}
	return &rows{[][]driver.Value{next}}, err
}

type rows struct{ left [][]driver.Value }

func (r *rows) Columns() []string {
	if len(r.left) == 0 {
		return nil
	}
	return make([]string, len(r.left[0]))
}

func (r *rows) Close() error { return nil }

func (r *rows) Next(to []driver.Value) error {
	if len(r.left) == 0 {
		return io.EOF
	}
	copy(to, r.left[0])
	r.left = r.left[1:]
	return nil
}
