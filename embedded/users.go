package embedded

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"

	"github.com/catga/catga-go/embedded/internal/failure"
	"github.com/catga/catga-go/embedded/internal/instance"
	"github.com/catga/catga-go/internal/setting"
	"github.com/catga/catga-go/internal/wire"
)

// User holds the credentials and permissions of a client that connects to Config.Addr.
type User struct {
	// Name and Password are the credentials that the client passes to nats.UserInfo. Password can be a bcrypt hash from
	// "nats server passwd".
	Name, Password string

	// NKey is the public key (starting with U) of a client that authenticates with nats.Nkey. NKey and Name are
	// mutually exclusive.
	NKey string

	// Publish and Subscribe list the subjects that the user may use, and can contain wildcards. A nil slice allows all
	// subjects and an empty slice allows none. cluster.Permissions returns the subjects that a node needs. A user who may
	// publish at all may also ask for its own permissions and the metadata of the server, on $SYS.REQ.USER.INFO, and for
	// the metadata and traffic counters of all servers, on $SYS.REQ.ACCOUNT.PING.STATZ.
	Publish, Subscribe []string

	// Responses is the number of replies that the user may send to each request within a minute, whatever the reply
	// subject. With the default of 0, reply subjects must be listed in Publish.
	Responses int
}

// validateUsers returns a trimmed copy of users, and reports their problems.
func validateUsers(users []User, problem func(format string, args ...any)) []User {
	users = slices.Clone(users)
	seen := map[string]bool{}
	for i := range users {
		u := &users[i]
		u.NKey = setting.Clean(u.NKey)
		u.Publish, u.Subscribe = trimSubjects(u.Publish), trimSubjects(u.Subscribe)
		id := u.Name + u.NKey
		for _, s := range slices.Concat(u.Publish, u.Subscribe) {
			if subject, _, _ := strings.Cut(s, " "); !server.IsValidSubject(subject) { // A queue group may follow.
				problem("Users[%d] %.200q has %.200q, which is not a subject", i, id, s)
			}
		}
		switch {
		case (u.Name == "") == (u.NKey == ""):
			problem("Users[%d] needs either Name and Password or NKey", i)
		case u.Name != "" && u.Password == "":
			problem("Users[%d] %.200q has no Password", i, u.Name)
		case u.NKey != "" && !nkeys.IsValidPublicUserKey(u.NKey):
			problem("Users[%d] has the NKey %.200q, which is not the public key of a user", i, u.NKey)
		case seen[id]:
			problem("Users[%d] %.200q is listed twice", i, id)
		case strings.HasPrefix(u.Name, instance.InternalUserPrefix):
			problem("Users[%d] %.200q begins with %s, which is reserved for the server", i, u.Name, instance.InternalUserPrefix)
		}
		seen[id] = true
	}
	return users
}

// trimSubjects returns a trimmed copy of subjects. It preserves the difference between nil and empty.
func trimSubjects(subjects []string) []string {
	if subjects == nil {
		return nil
	}
	clean := []string{}
	for _, s := range subjects {
		if s = setting.Clean(s); s != "" {
			clean = append(clean, s)
		}
	}
	return clean
}

// responseWindow is how long after a request User.Responses allows replies.
const responseWindow = time.Minute

// translateUsers returns the users as nats-server takes them.
func translateUsers(users []User) (passwords []*server.User, keys []*server.NkeyUser) {
	for _, u := range users {
		if u.NKey != "" {
			keys = append(keys, &server.NkeyUser{Nkey: u.NKey, Permissions: u.serverPermissions()})
		} else {
			passwords = append(passwords, &server.User{Username: u.Name, Password: u.Password, Permissions: u.serverPermissions()})
		}
	}
	return passwords, keys
}

func (u User) serverPermissions() *server.Permissions {
	if u.Publish == nil && u.Subscribe == nil {
		return nil
	}
	p := &server.Permissions{}
	p.Publish, p.Subscribe = allowSubjects(u.Publish), allowSubjects(u.Subscribe)
	if len(u.Publish) > 0 {
		// A reader needs the election timeouts. Without that of its own server it could return old values, and without those
		// of the others it waits for the next heartbeat of an idle stream.
		p.Publish.Allow = append(p.Publish.Allow, wire.UserInfoSubject, wire.PingServersSubject)
	}
	if u.Responses > 0 {
		p.Response = &server.ResponsePermission{MaxMsgs: u.Responses, Expires: responseWindow}
	}
	return p
}

// allowSubjects returns the permission for a list of subjects. An empty list needs an explicit deny, because
// nats-server takes it to allow everything.
func allowSubjects(subjects []string) *server.SubjectPermission {
	switch {
	case subjects == nil:
		return nil
	case len(subjects) == 0:
		return &server.SubjectPermission{Deny: []string{">"}}
	}
	return &server.SubjectPermission{Allow: slices.Clone(subjects)}
}

// String identifies the user without revealing the password.
func (u User) String() string { return fmt.Sprintf("user %s%s", u.Name, u.NKey) }

// SetUsers replaces Config.Users without a restart. Clients whose user was removed, or whose password or permissions
// have changed, are disconnected, and reconnect if they are still authorized. Stored messages are not affected. In a
// cluster, call SetUsers on every server. It does nothing in a copy that [DialOrStart] has made a client of Cluster.Peers.
//
// The error wraps [ErrConfig] if users is empty or invalid or if the server was started without Config.Users, and
// [ErrClosed] if the server has stopped.
func (s *Server) SetUsers(users []User) error {
	if err := s.setUsers(users); err != nil {
		return fmt.Errorf("embedded: set users: %w", err)
	}
	return nil
}

func (s *Server) setUsers(users []User) error {
	switch {
	case s.lifetime.Err() != nil:
		return ErrClosed
	case s.client != nil:
		return nil
	case s.inst == nil || len(s.inst.set.Users) == 0:
		return failure.Errorf(ErrConfig, "the server has no Config.Users: set them when you call Start")
	case len(users) == 0:
		return failure.Errorf(ErrConfig, "the list of users is empty, which would let anyone connect")
	}
	cfg := s.inst.set.Config
	cfg.Users = users
	set, err := cfg.validateServer()
	if err != nil {
		return err
	}
	return s.inst.SetUsers(translateUsers(set.Users))
}
