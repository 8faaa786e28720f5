// Package monitor sends the requests of the system account to all servers of a cluster.
package monitor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
)

// Report is the response of one server.
type Report[T any] struct {
	Server server.ServerInfo
	Data   T
}

// Ping returns the subject of an endpoint such as JSZ.
func Ping(endpoint string) string { return "$SYS.REQ.SERVER.PING." + endpoint }

// Collect waits for count responses. It returns fewer if the request fails or times out.
func Collect[T any](ctx context.Context, sys *nats.Conn, subject string, options any, count int) (all []Report[T]) {
	_ = Gather(ctx, sys, natsio.RequestTimeout, subject, options, func(r Report[T]) bool { // The caller counts the responses.
		all = append(all, r)
		return len(all) < count
	})
	return all
}

// CollectFrom returns the responses of the named servers, or an error that names those that have not responded.
func CollectFrom[T any](ctx context.Context, sys *nats.Conn, subject string, options any, names []string) (map[string]T, error) {
	all := map[string]T{}
	silent := slices.Clone(names)
	err := Gather(ctx, sys, natsio.RequestTimeout, subject, options, func(r Report[T]) bool {
		if at := slices.Index(silent, r.Server.Name); at >= 0 {
			all[r.Server.Name] = r.Data
			silent = slices.Delete(silent, at, at+1)
		}
		return len(silent) > 0
	})
	if err != nil {
		return nil, fmt.Errorf("no answer from %s to %s: %w", strings.Join(silent, ", "), subject, err)
	}
	return all, nil
}

// Gather passes each response to more until that returns false. It fails if that takes longer than timeout.
func Gather[T any](
	ctx context.Context, sys *nats.Conn, timeout time.Duration, subject string, options any, more func(Report[T]) bool,
) error {
	body, err := json.Marshal(options)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var responseErr error
	err = natsio.CollectReplies(ctx, sys, &nats.Msg{Subject: subject, Data: body}, func(m *nats.Msg) bool {
		var response struct {
			Report[T]
			Error *server.ApiError
		}
		responseErr = json.Unmarshal(m.Data, &response)
		if response.Error != nil {
			responseErr = response.Error
		}
		return responseErr == nil && more(response.Report)
	})
	return errors.Join(err, responseErr)
}

// IndexStreams returns the streams in a report by name.
func IndexStreams(info *server.JSInfo) map[string]server.StreamDetail {
	streams := map[string]server.StreamDetail{}
	for _, account := range info.AccountDetails {
		for _, stream := range account.Streams {
			streams[stream.Name] = stream
		}
	}
	return streams
}

// NewRescueRequest returns the request that lowers the quorum of the metadata on every server that has no leader.
func NewRescueRequest(quorum int) *nats.Msg {
	return &nats.Msg{Subject: "$JS.API.META.RESCUE", Data: fmt.Appendf(nil, `{"quorum_needed":%d}`, quorum)}
}
