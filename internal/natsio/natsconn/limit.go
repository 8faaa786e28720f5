package natsconn

import (
	"fmt"
	"strings"
)

// ExplainLimit adds the responsible setting to an asynchronous error of a connection. It returns nil unless the error
// reports a limit that servers do not advertise, and that only shows when a client exceeds it.
func ExplainLimit(err error) error {
	if err == nil {
		return nil
	}
	text := strings.ToLower(err.Error())
	switch {
	case strings.HasSuffix(text, "too many tokens"):
		return fmt.Errorf("%w: raise or remove max_sub_tokens of the NATS server", err)
	case strings.HasSuffix(text, "maximum control line exceeded"):
		return fmt.Errorf("%w: raise max_control_line of the NATS server, to at least its default of 4096", err)
	}
	return nil
}
