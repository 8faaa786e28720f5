package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/presence"
)

// session describes one connection.
type session struct{ ID, User string }

// visitor describes a user in a room. The status is not a part of the session, because a changed entry counts as the
// newest: an old connection that changed its status could displace a new one.
type visitor struct{ User, Status string }

// whisper asks a process to show a line to one of its sessions. It is a call, so that the sender learns the outcome.
type whisper struct{ Session, Line string }

func (whisper) Kind() string     { return "gateway.whisper" }
func (whisper) Returns(struct{}) {}

// said is a line in the topic of a room.
type said struct{ Line string }

func (said) Kind() string { return "gateway.said" }

type gateway struct {
	node  *cluster.Node
	users *presence.Directory[session] // by user
	rooms *presence.Directory[visitor] // by "<room> <user>"
	conns sync.Map                     // the connections of this process, by session ID
}

// newGateway must run before the node joins.
func newGateway(node *cluster.Node) *gateway {
	g := &gateway{node: node, users: presence.New[session](node, "users"), rooms: presence.New[visitor](node, "rooms")}

	cluster.HandleCall(node, func(_ context.Context, m *cluster.Msg[whisper]) (struct{}, error) {
		conn, ok := g.conns.Load(m.Body.Session)
		if !ok || !show(conn.(net.Conn), m.Body.Line) {
			return struct{}{}, &cluster.HandlerError{Code: 404, Message: "the user has just disconnected"}
		}
		return struct{}{}, nil
	})
	return g
}

// show writes a line, and disconnects a client that does not read.
func show(conn net.Conn, line string) (ok bool) {
	_ = conn.SetWriteDeadline(time.Now().Add(2 * time.Second))
	_, err := fmt.Fprintln(conn, line)
	if err != nil {
		_ = conn.Close()
	}
	return err == nil
}

// serve runs one connection. A real service would take the name of the user from a login.
func (g *gateway) serve(ctx context.Context, conn net.Conn) {
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	context.AfterFunc(ctx, func() { _ = conn.Close() })

	lines := bufio.NewScanner(conn)
	var words []string
	for len(words) != 2 {
		show(conn, "* type your name and a room, such as: ann lobby")
		if !lines.Scan() {
			return
		}
		words = strings.Fields(lines.Text())
	}

	c := &client{gateway: g, conn: conn, ID: rand.Text(), User: words[0], room: words[1]}
	if err := c.chat(ctx, lines); err != nil {
		show(conn, "* "+err.Error())
	}
}

type client struct {
	*gateway
	session
	conn      net.Conn
	room      string
	leaveRoom func() // removes the current entry from rooms
}

func (c *client) chat(ctx context.Context, lines *bufio.Scanner) error {
	c.conns.Store(c.ID, c.conn)
	defer c.conns.Delete(c.ID)

	logOut, err := c.users.Add(c.User, c.session)
	if err != nil {
		return err
	}
	defer logOut()

	if err := c.setStatus("here"); err != nil {
		return err
	}
	defer func() { c.leaveRoom() }()

	go c.yieldToNewerSession(ctx)
	go c.showVisitors(ctx)
	go c.showRoom(ctx)

	for lines.Scan() {
		if err := c.handleLine(ctx, lines.Text()); err != nil {
			show(c.conn, "* "+err.Error())
		}
	}
	return lines.Err()
}

func (c *client) handleLine(ctx context.Context, line string) error {
	if status, ok := strings.CutPrefix(line, "/status "); ok {
		return c.setStatus(status)
	}
	return c.send(ctx, line)
}

// setStatus adds the new entry before it removes the old one, so that the user never seems to have left.
func (c *client) setStatus(status string) error {
	remove, err := c.rooms.Add(c.room+" "+c.User, visitor{c.User, status})
	if err != nil {
		return err
	}

	if c.leaveRoom != nil {
		c.leaveRoom()
	}
	c.leaveRoom = remove
	return nil
}

// yieldToNewerSession closes the connection once the user has a newer one.
func (c *client) yieldToNewerSession(ctx context.Context) {
	isOwn := func(e presence.Entry[session]) bool { return e.Value.ID == c.ID }

	for range c.users.Watch(ctx, c.User) {
		// Only the first entry of this session counts, because a session that replaces its entry briefly has two.
		entries := c.users.Lookup(c.User)
		rank := slices.IndexFunc(entries, isOwn)

		// An unready entry comes last whatever its age. If it yielded, both connections could be closed.
		if rank > 0 && !entries[rank].Unready {
			show(c.conn, "* you have connected elsewhere")
			_ = c.conn.Close()
			return
		}
	}
}

// showVisitors looks up the user of each event, because entries also come and go when a user reconnects or changes status.
func (c *client) showVisitors(ctx context.Context) {
	shown := map[string]visitor{}
	for e := range c.rooms.Watch(ctx, c.room+" ") {
		entries := c.rooms.Lookup(e.Key)
		last, wasHere := shown[e.Key]

		switch {
		case len(entries) > 0 && entries[0].Value != last:
			current := entries[0].Value
			shown[e.Key] = current
			show(c.conn, "* "+current.User+" is "+current.Status)
		case len(entries) == 0 && wasHere:
			delete(shown, e.Key)
			show(c.conn, "* "+last.User+" has left")
		}
	}
}

func (c *client) showRoom(ctx context.Context) {
	for m, err := range cluster.Follow[said](ctx, c.node, "room."+c.room, cluster.Last(10)) {
		if err == nil {
			show(c.conn, m.Body.Line)
		}
	}
}

// send sends "@bob hi" to the newest session of bob, and any other line to the room.
func (c *client) send(ctx context.Context, line string) error {
	rest, isDirect := strings.CutPrefix(line, "@")
	if !isDirect {
		return c.node.Send(ctx, cluster.Topic("room."+c.room), said{c.User + ": " + line})
	}

	user, text, _ := strings.Cut(rest, " ")
	sessions := c.users.Lookup(user)
	if len(sessions) == 0 {
		return errors.New(user + " is offline")
	}

	newest := sessions[0]
	_, err := cluster.Call(ctx, c.node, cluster.To(newest.Node), whisper{newest.Value.ID, c.User + " whispers: " + text})
	return err
}
