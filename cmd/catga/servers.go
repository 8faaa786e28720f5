package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/spf13/cobra"

	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/embedded/admin"
	"github.com/catga/catga-go/internal/wire"
)

// removeSubject is where "catga serve" receives the requests of "catga remove" from clients outside the system
// account. The subject needs no protection of its own, because any client that can reach it can also delete all streams.
const removeSubject = wire.RemoveServerSubject

// removeRequest asks to remove servers. With an empty list, it only asks for the servers and their states.
type removeRequest struct {
	Lost       []string `json:"lost"`
	Force      bool     `json:"force,omitempty"` // the quorum is lost
	AcceptLoss bool     `json:"accept_loss,omitempty"`
}

const removeTimeout = 15 * time.Minute // re-replicating a lost server's data can be slow

// listServersTimeout ends a request that NATS has denied, or that only a wildcard subscriber has received.
const listServersTimeout = 10 * time.Second

type removeResponse struct {
	Servers []server `json:"servers"`
	Error   string   `json:"error,omitempty"`
}

func (r removeResponse) countLost() (n int) {
	for _, s := range r.Servers {
		if !s.Online {
			n++
		}
	}
	return n
}

// server is the JSON form of an admin.Peer.
type server struct {
	Name   string `json:"name"`
	ID     string `json:"id"`
	Leader bool   `json:"leader"`
	Online bool   `json:"online"`
}

// serveRemoveRequests handles requests concurrently until ctx is done or srv is closed.
func serveRemoveRequests(ctx context.Context, srv *embedded.Server) error {
	sub, err := srv.Conn().QueueSubscribeSync(removeSubject, wire.QueueGroup)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	var answering sync.WaitGroup
	defer answering.Wait()
	defer cancel()
	for {
		m, err := sub.NextMsgWithContext(ctx)
		if err != nil {
			return err
		}
		answering.Go(func() {
			if data, err := json.Marshal(handleRemoveRequest(ctx, srv, m.Data)); err == nil {
				_ = m.Respond(data) // the requester may have gone
			}
		})
	}
}

func handleRemoveRequest(ctx context.Context, srv *embedded.Server, request []byte) (r removeResponse) {
	var ask removeRequest
	err := json.Unmarshal(request, &ask)
	if err == nil {
		r, err = performRemoveRequest(ctx, srv, ask)
	}
	if err != nil {
		r.Error = err.Error()
	}
	return r
}

// performRemoveRequest carries out a request through the system account of srv.
func performRemoveRequest(ctx context.Context, srv *embedded.Server, ask removeRequest) (r removeResponse, err error) {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	if len(ask.Lost) > 0 {
		err = admin.RemoveWith(ctx, srv, admin.RemoveOptions{Force: ask.Force, AcceptLoss: ask.AcceptLoss}, ask.Lost...)
	}
	var peers []admin.Peer
	if err == nil {
		peers, err = admin.Peers(ctx, srv)
	}
	for _, p := range peers {
		r.Servers = append(r.Servers, server(p))
	}
	return r, err
}

func newRemove(t *target) *cobra.Command {
	var yes, force, acceptLoss bool
	c := &cobra.Command{
		Use: "remove [SERVER...]", Args: noEmptyArgs,
		Short: "List the voting NATS servers, or remove lost ones",
		Long: `Removes permanently lost NATS servers from the cluster. Until it is removed, a lost server counts toward the quorum.
Without arguments, the command lists the servers.

First start a replacement under a new name, then remove the lost server. The command returns when its data has been
re-replicated; do not replace another machine before then. If the replacement has the lost server's name, there is
nothing to remove. Never restart a removed server with its old data directory.

To shrink a cluster, stop and remove one server at a time. Embedded servers and "catga serve" lower the replicas of
the streams to fit, and refuse a removal while a stream has no copy on a running server.

If half of the servers or more are lost, start a server with an empty directory under the name of each. That restores
the quorum without this command, also if the remaining servers have restarted. Use --force only for new names.

If your program embeds the servers, set Cluster.OperatorPassword in it, and connect as the user "operator" with that
password. For nats-server, connect as a user of the system account. "catga serve" without an operator password accepts
the command from any client.`,
		Example: `  catga remove                         # list the servers and their states
  NATS_PASSWORD=... catga remove nats-3 --user operator
  catga remove nats-2 nats-3 --force   # recover from quorum loss; recent messages may be lost`,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) > 0 && !yes {
				if err := confirm(c, "Remove "+strings.Join(args, ", ")+" permanently?"); err != nil {
					return err
				}
			}
			return t.withAdmin(c, func(srv *embedded.Server) error {
				r, err := removeServers(c, srv, removeRequest{args, force, acceptLoss})
				if err != nil {
					return err
				}
				p := newPrinter(c.OutOrStdout())
				if t.json {
					return p.printJSON(r.Servers)
				}
				p.printServers(r.Servers)
				return nil
			})
		},
	}
	c.Flags().BoolVar(&force, "force", false, "recover from quorum loss; name all lost servers, and make sure none is running")
	c.Flags().BoolVar(&acceptLoss, "accept-loss", false, "remove servers that have the last copy of a stream, which comes back empty")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return c
}

// removeServers carries out a request with an operator's credentials, and otherwise passes it to "catga serve".
func removeServers(c *cobra.Command, srv *embedded.Server, ask removeRequest) (removeResponse, error) {
	ctx, submit := c.Context(), performRemoveRequest
	r, err := submit(ctx, srv, removeRequest{})
	if errors.Is(err, embedded.ErrNotClustered) {
		submit = sendRemoveRequest
		r, err = submit(ctx, srv, removeRequest{})
	}
	if err != nil || len(ask.Lost) == 0 {
		return r, err
	}
	if lost := r.countLost(); !ask.Force && 2*lost >= len(r.Servers) {
		fmt.Fprintf(c.ErrOrStderr(), "%d of %d servers are lost. Waiting for a quorum: "+
			"start them again, if necessary with their names and empty directories, or use --force.\n", lost, len(r.Servers))
	}
	return submit(ctx, srv, ask)
}

func sendRemoveRequest(ctx context.Context, srv *embedded.Server, ask removeRequest) (r removeResponse, err error) {
	isListing := len(ask.Lost) == 0
	timeout := removeTimeout
	if isListing {
		timeout = listServersTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	data, err := json.Marshal(ask)
	if err != nil {
		return r, err
	}
	m, err := srv.Conn().RequestWithContext(ctx, removeSubject, data)
	if errors.Is(err, nats.ErrNoResponders) || isListing && errors.Is(err, context.DeadlineExceeded) {
		return r, errors.New("servers that are not run by catga serve, or that have an operator password, must be clustered " +
			"and need an operator's credentials: use --user operator and a URL without a token; " +
			"catga serve also does not respond while it waits for a quorum after a restart; see catga remove --help")
	}
	if err != nil {
		return r, fmt.Errorf("no response from the servers: %w", err)
	}
	if err := json.Unmarshal(m.Data, &r); err != nil {
		return r, err
	}
	if r.Error != "" {
		return r, errors.New(r.Error)
	}
	return r, nil
}

func (p printer) printServers(all []server) {
	var rows [][]string
	for _, s := range all {
		state, note := p.bad("lost"), ""
		if s.Online {
			state = "up"
		}
		if s.Leader {
			note = "leader"
		}
		rows = append(rows, []string{cmp.Or(s.Name, s.ID), state, note})
	}
	p.printTable([]string{"<SERVER", "<STATE", "<"}, rows)
}

// withAdmin calls do with a handle for administering the remote NATS servers.
func (t *target) withAdmin(c *cobra.Command, do func(*embedded.Server) error) error {
	nc, err := t.dial(c.Context())
	if err != nil {
		return err
	}
	defer nc.Close()
	same := func(o *nats.Options) error {
		*o = nc.Opts
		return nil
	}
	srv, err := embedded.DialOrStart(c.Context(), nc.ConnectedUrl(), embedded.Config{Required: true}, same)
	if err != nil {
		return &exitError{exitOffline, err}
	}
	defer srv.Close()
	return do(srv)
}

func newReplicate(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "replicate N", Short: "Raise all streams and buckets to N replicas",
		Args: cobra.MatchAll(cobra.ExactArgs(1), noEmptyArgs),
		Long: `Raises every stream and bucket to at least N replicas, and returns when the replicas have caught up. The nodes can
keep running. A stream has one replica if it was created on a standalone server or restored from one.

A stream that wants more replicas than it has servers, because some were removed, is lowered to the number it has.`,
		Example: "  catga replicate 3",
		RunE: func(c *cobra.Command, args []string) error {
			replicas, err := strconv.Atoi(args[0])
			if err != nil || replicas < 1 {
				return fmt.Errorf("invalid number of replicas %q: use a number such as 3", args[0])
			}
			return t.withAdmin(c, func(srv *embedded.Server) error {
				if err := admin.Replicate(c.Context(), srv, replicas); err != nil {
					return err
				}
				return t.printSuccess(c, "Every stream has at least %d replicas.", replicas)
			})
		},
	}
}
