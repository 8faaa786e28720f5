package testbed

import (
	"bufio"
	"bytes"
	"io"
	"strconv"
	"strings"
)

// Publish is a message that a process sends to the server.
type Publish struct {
	Subject string
	Reply   string // empty unless the process expects a reply
	Payload []byte // the headers and the body
}

// frame is one operation of the NATS client protocol. Publish is zero unless it carries a message.
type frame struct {
	Publish
	data []byte
}

// readFrame reads the next frame, in either direction.
func readFrame(r *bufio.Reader) (frame, error) {
	line, err := r.ReadBytes('\n')
	if err != nil {
		return frame{}, err
	}
	verb, rest, _ := bytes.Cut(line, []byte(" "))
	var fieldsWithReply int
	switch string(verb) {
	case "PUB": // subject, reply, size
		fieldsWithReply = 3
	case "HPUB", "MSG": // HPUB adds the size of the headers, and MSG the ID of the subscription.
		fieldsWithReply = 4
	case "HMSG":
		fieldsWithReply = 5
	default:
		return frame{data: line}, nil
	}
	fields := strings.Fields(string(rest))
	if len(fields) < fieldsWithReply-1 {
		return frame{data: line}, nil // The receiver reports the malformed frame.
	}
	size, err := strconv.ParseUint(fields[len(fields)-1], 10, 31)
	if err != nil {
		return frame{data: line}, nil
	}
	f := frame{data: make([]byte, len(line)+int(size)+len("\r\n"))}
	copy(f.data, line)
	f.Subject = fields[0]
	f.Payload = f.data[len(line):][:size]
	if len(fields) == fieldsWithReply && bytes.HasSuffix(verb, []byte("PUB")) {
		f.Reply = fields[1]
	}
	_, err = io.ReadFull(r, f.data[len(line):])
	return f, err
}
