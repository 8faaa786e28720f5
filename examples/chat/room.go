package main

import (
	"context"
	"errors"
	"log"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"
	"golang.org/x/sync/errgroup"

	"github.com/catga/catga-go/cluster"
)

// said is a message in a room. The room's topic retains the history, and all followers see the same order.
type said struct{ Who, Text string }

func (said) Kind() string { return "chat.said" }

// getUsers asks a process for the users that are connected to it.
type getUsers struct{}

func (getUsers) Kind() string   { return "chat.users" }
func (getUsers) Returns([]user) {}

type user struct{ Name, Room string }

// chat holds the state of one process.
type chat struct {
	node *cluster.Node

	mu    sync.Mutex
	here  map[*websocket.Conn]user // users connected to this process
	rooms map[string][]string      // names of the users of all processes, by room
}

func newChat(node *cluster.Node) *chat {
	c := &chat{node: node, here: map[*websocket.Conn]user{}}
	cluster.HandleCall(node, func(context.Context, *cluster.Msg[getUsers]) ([]user, error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		return slices.Collect(maps.Values(c.here)), nil
	})
	return c
}

// refreshUsers gathers the connected users of all processes. A crashed process does not reply, so its users disappear.
func (c *chat) refreshUsers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	rooms := map[string][]string{}
	for answer, err := range cluster.Gather(ctx, c.node, cluster.All(), getUsers{}) {
		if err != nil {
			continue
		}
		for _, u := range answer.Body {
			rooms[u.Room] = append(rooms[u.Room], u.Name)
		}
	}
	for room, names := range rooms {
		slices.Sort(names)
		rooms[room] = slices.Compact(names) // A user with two windows is listed once.
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rooms = rooms
	return nil
}

// serve handles a browser's WebSocket at /room?room=lobby&name=ann. A browser that reconnects adds &since=17.
func (c *chat) serve(w http.ResponseWriter, r *http.Request) {
	// A real service would take the name from the authenticated session.
	u := user{strings.TrimSpace(r.FormValue("name")), strings.TrimSpace(r.FormValue("room"))}
	if u.Name == "" || u.Room == "" || len(u.Name+u.Room) > 500 {
		http.Error(w, "name and room are required, and limited to 500 bytes in total", http.StatusBadRequest)
		return
	}
	start := cluster.Last(100)
	if seq, err := strconv.ParseUint(r.FormValue("since"), 10, 64); err == nil {
		start = cluster.Since(seq)
	}
	// The page is served by one process and may connect to another. List your site's origins here.
	ws, err := websocket.Accept(w, r, &websocket.AcceptOptions{OriginPatterns: []string{"127.0.0.1:*", "localhost:*"}})
	if err != nil {
		return // Accept has already sent the error response.
	}
	c.mu.Lock()
	c.here[ws] = u
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		delete(c.here, ws)
		c.mu.Unlock()
		_ = ws.CloseNow()
	}()

	topic := "room." + u.Room
	all, ctx := errgroup.WithContext(r.Context())
	all.Go(func() error { return c.receive(ctx, ws, topic, u) })
	all.Go(func() error { return c.sendMessages(ctx, ws, topic, start) })
	// The user list doubles as a heartbeat, by which the page detects a hung process.
	all.Go(func() error { return every(ctx, time.Second, func() error { return c.sendUsers(ctx, ws, u.Room) }) })
	all.Go(func() error { return every(ctx, 10*time.Second, func() error { return ping(ctx, ws) }) })
	_ = all.Wait() // The first error closes the connection.
}

// receive publishes the user's messages. The page resends a message after each reconnect until it sees that message in
// the topic, and the ID deduplicates those sends for two minutes.
func (c *chat) receive(ctx context.Context, ws *websocket.Conn, topic string, u user) error {
	for {
		var m struct{ ID, Text string }
		if err := wsjson.Read(ctx, ws, &m); err != nil {
			return err
		}
		err := c.node.Send(ctx, cluster.Topic(topic), said{u.Name, m.Text}, cluster.Unique(m.ID))
		if err != nil {
			log.Print(err)
			return err
		}
	}
}

// sendMessages streams the room's history to the browser, followed by new messages.
func (c *chat) sendMessages(ctx context.Context, ws *websocket.Conn, topic string, start cluster.Start) error {
	for m, err := range cluster.Follow[said](ctx, c.node, topic, start) {
		if err != nil {
			log.Print(err) // Follow continues after errors such as ErrRemoved.
			continue
		}
		if err := wsjson.Write(ctx, ws, map[string]any{"Seq": m.Seq, "ID": m.ID, "Sent": m.Sent, "Who": m.Body.Who, "Text": m.Body.Text}); err != nil {
			return err
		}
	}
	return errors.New("the node has stopped")
}

// sendUsers sends the users in the room, and the addresses to which the page can reconnect.
func (c *chat) sendUsers(ctx context.Context, ws *websocket.Conn, room string) error {
	c.mu.Lock()
	names := c.rooms[room]
	c.mu.Unlock()
	var servers []string
	for _, m := range c.node.Members() {
		servers = append(servers, m.Endpoint)
	}
	return wsjson.Write(ctx, ws, map[string][]string{"Users": names, "Servers": servers})
}

// ping detects a browser that vanished without closing its connection, such as one on a suspended laptop.
func ping(ctx context.Context, ws *websocket.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute) // receive reads no pong while it is waiting for NATS.
	defer cancel()
	return ws.Ping(ctx)
}

// every calls f periodically until it fails or ctx is done.
func every(ctx context.Context, interval time.Duration, f func() error) error {
	for tick := time.Tick(interval); ; {
		if err := f(); err != nil {
			return err
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
