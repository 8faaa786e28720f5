package testbed

import (
	"context"
	"fmt"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
)

// FillStream lowers the size limit of a stream to its current size, so that it is full until it shrinks or release is
// called. It refuses a stream that evicts old messages instead of rejecting new ones.
//
// Nothing may write to the stream during the call, or the new limit evicts messages. In a bubble, call synctest.Wait
// first.
func (s *Server) FillStream(ctx context.Context, name string) (release func(context.Context) error, err error) {
	js, err := jetstream.New(s.control)
	if err != nil {
		return nil, err
	}
	// setLimit reads the configuration anew, because a node can change other settings at any time.
	setLimit := func(ctx context.Context, limit func(used int64) int64) (previous int64, err error) {
		stream, err := js.Stream(ctx, name)
		if err != nil {
			return 0, err
		}
		info := stream.CachedInfo()
		if info.Config.Discard != jetstream.DiscardNew {
			return 0, fmt.Errorf("stream %s is never full, because it evicts old messages", name)
		}
		cfg := info.Config
		cfg.MaxBytes = limit(int64(info.State.Bytes))
		_, err = js.UpdateStream(ctx, cfg)
		return info.Config.MaxBytes, err
	}
	original, err := setLimit(ctx, func(used int64) int64 { return max(used, 1) })
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) error {
		_, err := setLimit(ctx, func(int64) int64 { return original })
		return err
	}, nil
}

// FillAccount lowers the storage limit of the account to its current usage, as if a foreign stream had taken the rest.
// It lasts until [Server.ReleaseAccount] or a restart.
func (s *Server) FillAccount() error { return s.setAccountFull(true) }

// ReleaseAccount removes the limit of [Server.FillAccount].
func (s *Server) ReleaseAccount() error { return s.setAccountFull(false) }

func (s *Server) setAccountFull(isFull bool) error {
	s.mu.Lock()
	running := s.running
	s.mu.Unlock()
	if running == nil {
		return errStopped
	}
	return limitAccount(running, s.cfg, isFull)
}

// limitAccount limits the account to its current usage if isFull is set, and removes that limit otherwise.
func limitAccount(running *server.Server, cfg Config, isFull bool) error {
	const none = -1
	limits := server.JetStreamAccountLimits{
		MaxMemory:            none,
		MaxStore:             none,
		MaxStreams:           none,
		MaxConsumers:         none,
		MaxAckPending:        none,
		MemoryMaxStreamBytes: none,
		StoreMaxStreamBytes:  none,
	}
	if cfg.Dir == "" {
		limits.MaxStore = 0 // This makes Catga choose memory storage.
	}
	account := running.GlobalAccount()
	switch used := account.JetStreamUsage(); {
	case isFull && cfg.Dir == "":
		limits.MaxMemory = max(int64(used.Memory), 1)
	case isFull:
		limits.MaxStore = max(int64(used.Store), 1)
	}
	return account.UpdateJetStreamLimits(map[string]server.JetStreamAccountLimits{"": limits})
}
