package access

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio"
	"github.com/catga/catga-go/internal/natsio/natsconn"
)

// CheckPermissions returns ErrDenied, listing every given subject that the user of nc may not use. A wildcard subject
// stands for everything that it matches.
//
// It asks the server for the user's permissions. If the server does not reveal them, CheckPermissions returns nil, and a
// missing permission shows only when an operation fails.
func CheckPermissions(ctx context.Context, nc *nats.Conn, publish, subscribe []string) error {
	granted, err := ReadPermissions(ctx, nc)
	if err != nil {
		return inboxDenied(nc)
	}
	natsio.StateOf[memory](nc).rememberGranted(granted)
	var lacks []string
	if missing := granted.Publish.missingSubjects(publish); len(missing) > 0 {
		lacks = append(lacks, "publish to "+strings.Join(missing, ", "))
	}
	if missing := granted.Subscribe.missingSubjects(subscribe); len(missing) > 0 {
		lacks = append(lacks, "subscribe to "+strings.Join(missing, ", "))
	}
	if len(lacks) == 0 {
		return nil
	}
	return fmt.Errorf("%w: allow this NATS user to %s", natsio.ErrDenied, strings.Join(lacks, ", and to "))
}

const userInfoSubject = "$SYS.REQ.USER.INFO"

// UserPermissions are the permissions of a NATS user.
type UserPermissions struct {
	Publish, Subscribe permission
	told               bool // False if the server does not reveal them. Both lists are empty then.
	Account            string
	ServerMetadata     map[string]string
	serverID           string
}

// ReadPermissions asks the connected server for the permissions of the user of nc.
func ReadPermissions(ctx context.Context, nc *nats.Conn) (UserPermissions, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	type answer struct {
		Server struct {
			ID       string
			Metadata map[string]string
		}
		Data struct {
			Account     string
			Permissions UserPermissions
		}
	}
	var user answer
	err := natsio.CollectReplies(ctx, nc, &nats.Msg{Subject: userInfoSubject}, func(m *nats.Msg) bool {
		user = answer{}
		silent := m.Header.Get("Status") != "" || json.Unmarshal(m.Data, &user) != nil
		// Servers behind a leaf node reply too, with the permissions of the leaf node.
		return !silent && user.Server.ID != nc.ConnectedServerId()
	})
	user.Data.Permissions.told = user.Server.ID != ""
	user.Data.Permissions.Account = user.Data.Account
	user.Data.Permissions.ServerMetadata = user.Server.Metadata
	user.Data.Permissions.serverID = user.Server.ID
	return user.Data.Permissions, ExplainTimeout(nc, err, userInfoSubject)
}

// permission lists the subjects that a user may publish or subscribe to. An empty Allow allows everything.
type permission struct{ Allow, Deny []string }

func (p permission) missingSubjects(need []string) (missing []string) {
	for _, subject := range need {
		covered := func(pattern string) bool { return patternCovers(pattern, subject) }
		if slices.ContainsFunc(p.Deny, covered) || len(p.Allow) > 0 && !slices.ContainsFunc(p.Allow, covered) {
			missing = append(missing, subject)
		}
	}
	return missing
}

// patternCovers reports whether pattern matches everything that subject matches. A pattern for
// subscriptions can end with a queue group after a space.
func patternCovers(pattern, subject string) bool {
	pattern, _, _ = strings.Cut(pattern, " ")
	p, s := strings.Split(pattern, "."), strings.Split(subject, ".")
	for i, token := range p {
		switch {
		case i >= len(s):
			return false
		case token == ">":
			return true
		case token == "*" && s[i] != ">":
		case token != s[i]:
			return false
		}
	}
	return len(p) == len(s)
}

// PublishDenied returns ErrDenied if a request on subject got no reply because the user of nc may not publish to it or
// receive replies. The server reports that only as an asynchronous error, so PublishDenied inspects the latest one.
func PublishDenied(nc *nats.Conn, subject string) error {
	if isViolation(nc.LastError(), "publish", subject) {
		RememberDenial(nc, subject)
		return fmt.Errorf("%w: allow this NATS user to publish to %s", natsio.ErrDenied, subject)
	}
	return inboxDenied(nc)
}

// ExplainTimeout explains err if it means that a request on subject got no reply. A bare deadline error would be
// confusing, because the user did not set that deadline. Other errors are returned unchanged.
func ExplainTimeout(nc *nats.Conn, err error, subject string) error {
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		if denied := PublishDenied(nc, subject); denied != nil {
			return denied
		}
		noteTimeout(nc, subject)
		return fmt.Errorf("%w on %s (%w)", natsio.ErrNoAnswer, subject, err)
	case errors.Is(err, nats.ErrReconnectBufExceeded): // The reconnect buffer is disabled.
		return fmt.Errorf("%w (%w)", nats.ErrDisconnected, err)
	}
	return err
}

// SubscribeDenied returns ErrDenied if the user of nc may not subscribe to subject. It inspects the latest asynchronous
// error, so flush the connection after subscribing.
func SubscribeDenied(nc *nats.Conn, subject string) error {
	if last := nc.LastError(); isViolation(last, "subscription", subject) && strings.Contains(strings.ToLower(last.Error()), strings.ToLower(subject)+`"`) {
		if limit := natsconn.ExplainLimit(last); limit != nil {
			return fmt.Errorf("%w: %w", natsio.ErrDenied, limit)
		}
		return fmt.Errorf("%w: allow this NATS user to subscribe to %s", natsio.ErrDenied, subject)
	}
	return nil
}

// Denied returns ErrDenied if the connection has reported a permission violation for subject since the error before.
func Denied(nc *nats.Conn, subject string, before error) error {
	last := nc.LastError()
	if last != before && //nolint:errorlint // Identity tells a new error from an equal old one.
		errors.Is(last, nats.ErrPermissionViolation) && strings.Contains(last.Error(), `"`+subject+`"`) {
		RememberDenial(nc, subject)
		return fmt.Errorf("%w: %w", natsio.ErrDenied, last)
	}
	return nil
}

// SubscriptionRefused reports whether a connection error means that the server has refused or canceled a subscription.
func SubscriptionRefused(err error) bool {
	return errors.Is(err, nats.ErrMaxSubscriptionsExceeded) || errors.Is(err, nats.ErrPermissionViolation) && strings.Contains(err.Error(), "Subscription")
}

func inboxDenied(nc *nats.Conn) error {
	inbox := cmp.Or(nc.Opts.InboxPrefix, strings.TrimSuffix(nats.InboxPrefix, "."))
	if isViolation(nc.LastError(), "subscription", inbox) {
		return fmt.Errorf("%w: allow this NATS user to subscribe to %s.>, where answers arrive, or set nats.CustomInboxPrefix", natsio.ErrDenied, inbox)
	}
	return nil
}

// isViolation reports whether err is a permission violation for subject or a subject below it. The subject that creates a
// consumer, for example, ends with the consumer's filter.
func isViolation(err error, operation, subject string) bool {
	if !errors.Is(err, nats.ErrPermissionViolation) {
		return false
	}
	text, begin := strings.ToLower(err.Error()), strings.ToLower(operation+` to "`+subject)
	return strings.Contains(text, begin+`"`) || strings.Contains(text, begin+`.`)
}
