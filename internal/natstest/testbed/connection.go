package testbed

import (
	"bufio"
	"bytes"
	"net"
	"sync"
	"time"

	"github.com/catga/catga-go/internal/natsio/lifeline"
)

// connection forwards the frames of one NATS connection. Each direction has a reader, which decides the fate of a frame,
// and a writer, which delivers it when it is due.
//
// The readers never wait for time to pass. nats.go and nats-server write with a mutex held, and fake time stalls
// while a goroutine waits for a mutex. For the same reason, the handshake has no latency.
type connection struct {
	link      *Link
	clientEnd net.Conn
	serverEnd net.Conn
	toServer  *queue
	toClient  *queue

	// link.mu guards the following fields.
	established  bool            // The handshake is over.
	severed      bool            // All further frames are lost.
	lingers      bool            // One end does not learn that the other one is closed.
	stalledUntil time.Time       // No frame is delivered earlier.
	heldUntil    time.Time       // No frame reaches the server earlier.
	lostReplies  map[string]bool // by subject
}

func openConnection(l *Link, clientEnd, serverEnd net.Conn) *connection {
	c := &connection{
		link:        l,
		clientEnd:   clientEnd,
		serverEnd:   serverEnd,
		toServer:    newQueue(),
		toClient:    newQueue(),
		lostReplies: map[string]bool{},
	}
	pumps := &l.network.pumps
	pumps.Go(func() { c.read(clientEnd, c.toServer, c.admitFromClient) })
	pumps.Go(func() { c.read(serverEnd, c.toClient, c.admitFromServer) })
	pumps.Go(func() { c.write(c.toServer, serverEnd) })
	pumps.Go(func() {
		c.write(c.toClient, clientEnd)
		if !c.isLingering() {
			l.forget(c)
		}
	})
	return c
}

func (c *connection) closeEnds() {
	_ = c.clientEnd.Close()
	_ = c.serverEnd.Close()
}

func (c *connection) isLingering() bool {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	return c.lingers
}

// read queues the frames that admit lets through, until the connection is closed.
func (c *connection) read(from net.Conn, to *queue, admit func(frame) bool) {
	defer to.close()
	r := bufio.NewReader(from)
	for {
		f, err := readFrame(r)
		if err != nil {
			return
		}
		if c.isRefused(f) {
			c.closeEnds()
			return
		}
		if c.isHandshake(f, from) {
			to.push(parcel{data: f.data})
			continue
		}
		admitted := admit(f)
		if trace := c.link.network.trace; trace != nil && f.Subject != "" {
			trace(c.link, f.data, !admitted)
		}
		if !admitted {
			continue
		}
		send := func() { to.push(parcel{data: f.data, due: c.chooseArrival(to, len(f.data))}) }
		if wait := c.link.reserveDisk(f); wait > 0 {
			time.AfterFunc(wait, send)
		} else {
			send()
		}
	}
}

// isRefused reports whether a frame logs in through a killed link for anything but an exit notice.
func (c *connection) isRefused(f frame) bool {
	if !bytes.HasPrefix(f.data, []byte("CONNECT ")) {
		return false
	}
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	return c.link.killed && !bytes.Contains(f.data, []byte(lifeline.NoticeName))
}

// isHandshake reports whether a frame belongs to the handshake, which ends with the server's first PONG.
func (c *connection) isHandshake(f frame, from net.Conn) bool {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	if c.established {
		return false
	}
	c.established = from == c.serverEnd && bytes.HasPrefix(f.data, []byte("PONG"))
	return true
}

func (c *connection) admitFromServer(f frame) bool {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	return !c.severed && !c.lostReplies[f.Subject]
}

func (c *connection) admitFromClient(f frame) bool {
	c.link.mu.Lock()
	severed := c.severed
	delete(c.lostReplies, f.Reply) // A later request with the same reply subject gets its reply.
	c.link.mu.Unlock()
	if severed || f.Subject == "" {
		return !severed
	}
	admitted := true
	for _, t := range c.link.network.springTraps(c.link, f.Publish) {
		admitted = c.strike(t, f.Publish) && admitted
	}
	return admitted
}

// strike applies the effect of a trap, and reports whether the publish still reaches the server.
func (c *connection) strike(t *Trap, p Publish) bool {
	switch t.Effect {
	case CutBefore, CutAfter:
		c.link.Cut()
	case LoseReply:
		c.link.mu.Lock()
		c.lostReplies[p.Reply] = true
		c.link.mu.Unlock()
	case Stall:
		c.link.mu.Lock()
		c.stalledUntil = time.Now().Add(t.Duration)
		c.link.mu.Unlock()
	}
	if t.OnStrike != nil {
		t.OnStrike(c.link, p)
	}
	return t.Effect != CutBefore && t.Effect != LoseRequest
}

func (c *connection) chooseArrival(direction *queue, size int) time.Time {
	due := time.Now().Add(c.link.drawLatency())
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	if c.link.bandwidth > 0 {
		due = direction.reserveTransfer(due, time.Duration(8*size)*time.Second/time.Duration(c.link.bandwidth))
	}
	if direction == c.toServer && c.link.heldUntil.After(due) {
		due = c.link.heldUntil
	}
	if direction == c.toServer && c.heldUntil.After(due) {
		due = c.heldUntil
	}
	if c.stalledUntil.After(due) {
		return c.stalledUntil
	}
	return due
}

// write delivers the frames of a queue in order, and then passes on that their sender has closed the connection.
func (c *connection) write(from *queue, to net.Conn) {
	for {
		due, ok := from.awaitFirst()
		if !ok {
			break
		}
		if !due.IsZero() { // The handshake is not delayed.
			c.awaitTime(due)
			<-c.link.Thawed()
		}
		_, _ = to.Write(from.popDue(due)) // The reader of that end notices if it is closed.
	}
	<-c.link.Thawed()
	if !c.isLingering() {
		_ = to.Close()
	}
}

func (c *connection) awaitTime(due time.Time) {
	if delay := time.Until(due); delay > 0 {
		select {
		case <-time.After(delay):
		case <-c.link.network.closed:
		}
	}
}

// parcel is a frame that is under way.
type parcel struct {
	data []byte
	due  time.Time // zero during the handshake
}

// queue is an unbounded FIFO queue with one reader.
type queue struct {
	mu        sync.Mutex
	changed   sync.Cond
	parcels   []parcel
	closed    bool
	busyUntil time.Time // See reserveTransfer.
}

func newQueue() *queue {
	q := &queue{}
	q.changed.L = &q.mu
	return q
}

// reserveTransfer returns the end of a transfer that begins at the earliest time, or after the previous transfer.
func (q *queue) reserveTransfer(earliest time.Time, length time.Duration) time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.busyUntil.Before(earliest) {
		q.busyUntil = earliest
	}
	q.busyUntil = q.busyUntil.Add(length)
	return q.busyUntil
}

func (q *queue) push(p parcel) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.parcels = append(q.parcels, p)
	q.changed.Signal()
}

func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.changed.Signal()
}

// awaitFirst returns when the first parcel is due, or false if the queue is closed and empty.
func (q *queue) awaitFirst() (due time.Time, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.parcels) == 0 {
		if q.closed {
			return time.Time{}, false
		}
		q.changed.Wait()
	}
	return q.parcels[0].due, true
}

// popDue removes the leading parcels that are due by a time, and returns their bytes.
func (q *queue) popDue(by time.Time) (data []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.parcels) > 0 && !q.parcels[0].due.After(by) {
		data = append(data, q.parcels[0].data...)
		q.parcels = q.parcels[1:]
	}
	return data
}
