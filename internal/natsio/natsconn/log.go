package natsconn

import (
	"cmp"
	"log/slog"

	"github.com/nats-io/nats.go"
)

// LogTo returns an option that logs disconnects, reconnects and asynchronous errors. A repeated error is logged once.
// Handlers set by later options replace these.
func LogTo(log *slog.Logger) nats.Option {
	return func(o *nats.Options) error {
		last := "" // nats.go calls the handlers of a connection sequentially.
		o.DisconnectedErrCB = func(_ *nats.Conn, err error) {
			if err != nil { // The error is nil if the user closed the connection.
				log.Warn("the connection to NATS is lost", "err", err)
			}
		}
		o.ReconnectedCB = func(nc *nats.Conn) {
			last = ""
			log.Info("the connection to NATS is back", "server", nc.ConnectedServerName())
		}
		o.AsyncErrorCB = func(_ *nats.Conn, sub *nats.Subscription, err error) {
			if err.Error() == last {
				return
			}
			last = err.Error()
			err = cmp.Or(ExplainLimit(err), err)
			if sub == nil {
				log.Warn("NATS reports an error", "err", err)
				return
			}
			log.Warn("NATS reports an error", "subject", sub.Subject, "err", err)
		}
		return nil
	}
}
