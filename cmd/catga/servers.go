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

// operators is where catga serve answers catga remove. Only a process that runs one of the servers can remove another one.
// Anyone who can connect can ask: the same login can delete all streams.
const operators = wire.RemoveServerSubject

// removal is a request to remove servers. Without any, the answer only tells which servers there are.
type removal struct {
	Lost  []string `json:"lost"`
	Force bool     `json:"force,omitempty"` // most servers are lost
}

const removeLimit = 15 * time.Minute // copying what a lost server had can take long

type removed struct {
	Servers []server `json:"servers"`
	Error   string   `json:"error,omitempty"`
}

func (r removed) lost() (n int) {
	for _, s := range r.Servers {
		if !s.Online {
			n++
		}
	}
	return n
}

// server is an admin.Peer in JSON.
type server struct {
	Name   string `json:"name"`
	ID     string `json:"id"`
	Leader bool   `json:"leader"`
	Online bool   `json:"online"`
}

// answerOperators answers requests of catga remove until ctx ends or srv is closed. One that takes long holds up no other.
func answerOperators(ctx context.Context, srv *embedded.Server) error {
	sub, err := srv.Conn().QueueSubscribeSync(operators, wire.QueueGroup)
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
			if data, err := json.Marshal(remove(ctx, srv, m.Data)); err == nil {
				_ = m.Respond(data) // who asked may have gone
			}
		})
	}
}

func remove(ctx context.Context, srv *embedded.Server, request []byte) (r removed) {
	ctx, cancel := context.WithTimeout(ctx, removeLimit)
	defer cancel()
	var ask removal
	err := json.Unmarshal(request, &ask)
	switch {
	case err != nil || len(ask.Lost) == 0:
	case ask.Force:
		err = admin.ForceQuorum(ctx, srv, ask.Lost...)
	default:
		err = admin.Remove(ctx, srv, ask.Lost...)
	}
	var peers []admin.Peer
	if err == nil {
		peers, err = admin.Peers(ctx, srv)
	}
	if err != nil {
		r.Error = err.Error()
	}
	for _, p := range peers {
		r.Servers = append(r.Servers, server(p))
	}
	return r
}

func newRemove(t *target) *cobra.Command {
	yes, force := false, false
	c := &cobra.Command{
		Use: "remove [SERVER...]", Short: "Remove lost NATS servers of catga serve; without a name, list all",
		Long: `Removes NATS servers that are lost forever. Until then they count in every vote, and the others wait for them.

Start a new server under another name first, then remove the lost one. The command returns when the others have copied all
that it had: do not replace another machine before that. If the new server has the name of the lost one, there is nothing
to remove. Never start a removed server again with its old directory.

It works if the servers run with catga serve. A program that embeds its server must call admin.Remove itself. For other
NATS servers, there is "nats server cluster peer-remove".`,
		Example: `  catga remove                         # which servers are there, and which are lost?
  catga remove nats-3
  catga remove nats-2 nats-3 --force   # two of three are lost: the last messages may be missing afterwards`,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) > 0 && !yes {
				if err := confirm(c, "Remove "+strings.Join(args, ", ")+" forever?"); err != nil {
					return err
				}
			}
			nc, err := t.dial(c.Context())
			if err != nil {
				return err
			}
			defer nc.Close()
			r, err := askServers(c.Context(), nc, removal{})
			if lost := r.lost(); err == nil && len(args) > 0 && !force && 2*lost >= len(r.Servers) {
				fmt.Fprintf(c.ErrOrStderr(), "%d of %d servers are lost. This waits until more than half are up: start one, or use --force if all of them are lost forever.\n", lost, len(r.Servers))
			}
			if err == nil && len(args) > 0 {
				r, err = askServers(c.Context(), nc, removal{args, force})
			}
			if err != nil {
				return err
			}
			p := newPrinter(c.OutOrStdout())
			if t.json {
				return p.json(r.Servers)
			}
			p.servers(r.Servers)
			return nil
		},
	}
	c.Flags().BoolVar(&force, "force", false, "half of the servers or more are lost: name all of them, and be sure that none is alive")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	return c
}

func askServers(ctx context.Context, nc *nats.Conn, ask removal) (r removed, err error) {
	ctx, cancel := context.WithTimeout(ctx, removeLimit)
	defer cancel()
	data, err := json.Marshal(ask)
	if err != nil {
		return r, err
	}
	m, err := nc.RequestWithContext(ctx, operators, data)
	if errors.Is(err, nats.ErrNoResponders) {
		return r, errors.New("these servers do not run with catga serve: catga remove --help says what to do")
	}
	if err != nil {
		return r, fmt.Errorf("the servers have not answered: %w", err)
	}
	if err := json.Unmarshal(m.Data, &r); err != nil {
		return r, err
	}
	if r.Error != "" {
		return r, errors.New(r.Error)
	}
	return r, nil
}

func (p printer) servers(all []server) {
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
	p.table([]string{"<SERVER", "<STATE", "<"}, rows)
}

// admin runs do with the servers, wherever they are.
func (t *target) admin(c *cobra.Command, do func(*embedded.Server) error) error {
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

func newBackup(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "backup DIR", Short: "Write everything that NATS stores into a directory", Args: cobra.ExactArgs(1),
		Long: `Writes all streams and buckets with their messages into an empty directory, in the format of "nats stream backup".

Stop the nodes first, and everything else that writes. What is written during the backup can be missing.`,
		Example: "  catga backup /backup/monday",
		RunE: func(c *cobra.Command, args []string) error {
			return t.admin(c, func(srv *embedded.Server) error {
				if err := admin.Backup(c.Context(), srv, args[0]); err != nil {
					return err
				}
				return t.done(c, "Everything is in %s.", args[0])
			})
		},
	}
}

func newRestore(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "restore DIR", Short: "Bring back what backup has written", Args: cobra.ExactArgs(1),
		Long: `Creates the streams and buckets of a backup, with their messages. Do this on new servers with a directory, before you start the nodes:
a stream that exists is an error.

After a move from one server to three, catga replicate 3 makes the copies.`,
		Example: "  catga restore /backup/monday",
		RunE: func(c *cobra.Command, args []string) error {
			return t.admin(c, func(srv *embedded.Server) error {
				if err := admin.Restore(c.Context(), srv, args[0]); err != nil {
					return err
				}
				return t.done(c, "Everything of %s is back. Now start the nodes.", args[0])
			})
		},
	}
}

func newReplicate(t *target) *cobra.Command {
	return &cobra.Command{
		Use: "replicate N", Short: "Keep N copies of everything, on as many NATS servers", Args: cobra.ExactArgs(1),
		Long: `Gives all streams and buckets with fewer copies that many, while nodes use them. It returns when the copies are complete.
Streams have one copy if they were created before there were several servers, or restored from a single one.`,
		Example: "  catga replicate 3",
		RunE: func(c *cobra.Command, args []string) error {
			copies, err := strconv.Atoi(args[0])
			if err != nil {
				return fmt.Errorf("%s is no number of copies: use 3", args[0])
			}
			return t.admin(c, func(srv *embedded.Server) error {
				if err := admin.Replicate(c.Context(), srv, copies); err != nil {
					return err
				}
				return t.done(c, "Every stream has %d copies or more.", copies)
			})
		},
	}
}
