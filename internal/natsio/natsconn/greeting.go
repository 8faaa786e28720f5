package natsconn

import (
	"context"
	"io"
	"net"
	"time"
)

// IsListening reports whether a NATS server sends its INFO greeting at addr within the limit.
func IsListening(ctx context.Context, addr string, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetReadDeadline(time.Now().Add(limit))
	greeting := make([]byte, 5)
	_, err = io.ReadFull(conn, greeting)
	return err == nil && string(greeting) == "INFO "
}
