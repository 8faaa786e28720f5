package natsconn

import (
	"cmp"
	"errors"
	"log/slog"
	"net"

	"github.com/nats-io/nats.go"
)

// LogTo returns an option that logs disconnects, reconnects and asynchronous errors. A repeated error is logged once,
// and a disconnect that the server has announced is no warning. Handlers set by later options replace these.
func LogTo(log *slog.Logger) nats.Option {
	return func(o *nats.Options) error {
		// nats.go calls the handlers of a connection sequentially.
		last := ""
		isAnnounced := false
		onLameDuck := o.LameDuckModeHandler
		o.LameDuckModeHandler = func(nc *nats.Conn) {
			isAnnounced = true
			if onLameDuck != nil {
				onLameDuck(nc)
			}
		}
		o.DisconnectedErrCB = func(_ *nats.Conn, err error) {
			switch {
			case err == nil: // The user has closed the connection.
			case isAnnounced:
				log.Info("the NATS server is shutting down; reconnecting")
			default:
				log.Warn("the connection to NATS is lost", "err", err)
			}
			isAnnounced = false
		}
		o.ReconnectedCB = func(nc *nats.Conn) {
			last = ""
			log.Info("the connection to NATS is back", "server", nc.ConnectedServerName())
		}
		o.AsyncErrorCB = func(_ *nats.Conn, sub *nats.Subscription, err error) {
			// A write can notice that the server has closed the connection before a read does.
			if _, isNetworkError := errors.AsType[*net.OpError](err); isNetworkError && isAnnounced {
				return
			}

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
