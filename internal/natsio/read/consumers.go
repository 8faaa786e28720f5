package read

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/access"
)

// Consumers returns all consumers of a stream, sorted by name. Unlike the listing of nats.go, which omits a consumer
// that does not respond, it returns an error.
func Consumers(ctx context.Context, nc *nats.Conn, stream string) (all []*jetstream.ConsumerInfo, err error) {
	subject := "$JS.API.CONSUMER.LIST." + stream
	for {
		// Pages are sorted by name and overlap by one entry, so that a concurrent creation or deletion cannot hide
		// another consumer.
		request := fmt.Appendf(nil, `{"offset": %d}`, max(len(all)-1, 0))
		once, cancel := context.WithTimeout(ctx, natsio.RequestTimeout)
		reply, err := nc.RequestWithContext(once, subject, request)
		cancel()
		if err != nil {
			return nil, fmt.Errorf("list the consumers of %s: %w", stream, access.ExplainTimeout(nc, err, subject))
		}
		var page struct {
			Consumers []*jetstream.ConsumerInfo `json:"consumers"`
			Missing   []string                  `json:"missing"`
			Total     int                       `json:"total"`
			Error     *jetstream.APIError       `json:"error"`
		}
		switch err := json.Unmarshal(reply.Data, &page); {
		case err != nil:
			return nil, err
		case page.Error != nil:
			return nil, page.Error
		case len(page.Missing) > 0:
			return nil, fmt.Errorf("consumers of %s do not respond: %s", stream, strings.Join(page.Missing, ", "))
		}
		if len(all) > 0 {
			if len(page.Consumers) == 0 || page.Consumers[0].Name != all[len(all)-1].Name {
				return nil, errors.New("the consumers of " + stream + " changed while they were listed")
			}
			page.Consumers = page.Consumers[1:]
		}
		all = append(all, page.Consumers...)
		if len(page.Consumers) == 0 || len(all) >= page.Total {
			return all, nil
		}
	}
}

// Consumer returns the state of a consumer. The state is confirmed, and so is the error that there is no such consumer.
func Consumer(ctx context.Context, js jetstream.JetStream, stream, name string) (info *jetstream.ConsumerInfo, err error) {
	r := readerOf(js.Conn(), stream)
	_, err = awaitLease(ctx, r.nc, func() (*jetstream.ClusterInfo, error) {
		is, err := js.Consumer(ctx, stream, name)
		if err != nil {
			return nil, access.ExplainTimeout(r.nc, err, "$JS.API.CONSUMER.INFO."+stream+"."+name)
		}
		info = is.CachedInfo()
		return info.Cluster, nil
	})
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		err = cmp.Or(r.renewLease(ctx), err) // The lease of the stream stands in, as in ConfirmCluster.
	}
	if err = r.confirmMissingStream(ctx, err); err != nil {
		return nil, fmt.Errorf("look up consumer %s of %s: %w", name, stream, err)
	}
	return info, nil
}
