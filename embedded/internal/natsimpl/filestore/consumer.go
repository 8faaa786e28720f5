package filestore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io/fs"
)

const consumerStateName = "o.dat"

var errConsumerState = errors.New("it is truncated or corrupt")

// readPosition returns the highest sequence number that a consumer considers delivered, or 0 if it has delivered nothing.
func (d blockDir) readPosition(consumer string) (uint64, error) {
	state, err := d.readDecrypted(d.dir+"/obs/"+consumer, consumerStateName, d.name()+"."+consumer)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return 0, nil
	case err != nil, len(state) == 0:
		return 0, err
	}
	return decodePosition(state)
}

// decodePosition parses the state of a consumer, which is a series of varints without a checksum.
func decodePosition(state []byte) (uint64, error) {
	const magic, version = 22, 2
	rest, ok := bytes.CutPrefix(state, []byte{magic, version})
	next := func() uint64 {
		value, n := binary.Uvarint(rest)
		ok = ok && n > 0
		rest = rest[max(n, 0):]
		return value
	}
	_, ackFloor := next(), next()
	deliveries, delivered := next(), next()
	position := max(ackFloor, delivered)
	pending := next()
	if pending > 0 {
		next() // The timestamps are relative to this one.
	}
	for ; ok && pending > 0; pending-- {
		offset, _, _ := next(), next(), next()
		position = max(position, ackFloor+offset)
	}
	for redelivered := next(); ok && redelivered > 0; redelivered-- {
		_, _ = next(), next()
	}
	if !ok || len(rest) > 0 {
		return 0, errConsumerState
	}
	if deliveries == 0 { // It may be configured to start at any sequence number.
		return 0, nil
	}
	return position, nil
}
