package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/presence"
)

// session describes one connection.
type session struct{ ID, User string }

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
	rooms *presence.Directory[session] // by "<room> <user>"
	conns sync.Map                     // the connections of this process, by session ID
}

// newGateway must run before the node joins.
func newGateway(node *cluster.Node) *gateway {
	g := &gateway{node: node, users: presence.New[session](node, "users"), rooms: presence.New[session](node, "rooms")}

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

	c := &client{gateway: g, conn: conn, session: session{ID: rand.Text(), User: words[0]}, room: words[1]}
	if err := c.chat(ctx, lines); err != nil {
		show(conn, "* "+err.Error())
	}
}

type client struct {
	*gateway
	session
	conn net.Conn
	room string
}

func (c *client) chat(ctx context.Context, lines *bufio.Scanner) error {
	c.conns.Store(c.ID, c.conn)
	defer c.conns.Delete(c.ID)

	logOut, err := c.users.Add(c.User, c.session)
	if err != nil {
		return err
	}
	defer logOut()

	leaveRoom, err := c.rooms.Add(c.room+" "+c.User, c.session)
	if err != nil {
		return err
	}
	defer leaveRoom()

	go c.yieldToNewerSession(ctx)
	go c.showVisitors(ctx)
	go c.showRoom(ctx)

	for lines.Scan() {
		if err := c.send(ctx, lines.Text()); err != nil {
			show(c.conn, "* "+err.Error())
		}
	}
	return lines.Err()
}

// yieldToNewerSession closes the connection once the user has a newer one.
func (c *client) yieldToNewerSession(ctx context.Context) {
	for range c.users.Watch(ctx, c.User) {
		for rank, e := range c.users.Lookup(c.User) {
			// An unready entry comes last whatever its age. If it yielded, both connections could end.
			if e.Value.ID == c.ID && rank > 0 && !e.Unready {
				show(c.conn, "* you have connected elsewhere")
				_ = c.conn.Close()
				return
			}
		}
	}
}

// showVisitors counts the sessions of each user, because the old and the new one overlap when a user reconnects.
func (c *client) showVisitors(ctx context.Context) {
	sessions := map[string]int{}
	for e := range c.rooms.Watch(ctx, c.room+" ") {
		user := e.Value.User
		switch e.Kind {
		case cluster.Joined:
			sessions[user]++
			if sessions[user] == 1 {
				show(c.conn, "* "+user+" is here")
			}
		case cluster.Left:
			sessions[user]--
			if sessions[user] == 0 {
				delete(sessions, user)
				show(c.conn, "* "+user+" has left")
			}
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
