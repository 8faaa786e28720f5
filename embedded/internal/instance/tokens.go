package instance

import (
	"crypto/subtle"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
	"golang.org/x/crypto/bcrypt"
)

// tokenRotation authenticates clients while there are two tokens. nats-server supports only one, and a custom check
// replaces all of its own, so this one covers the internal users too.
type tokenRotation struct {
	inst  *Instance
	users []*server.User
}

// acceptOldToken must be called after the internal users were added.
func (i *Instance) acceptOldToken(o *server.Options) {
	if i.Spec.OldToken == "" {
		return
	}

	// Without a cluster secret, a peer derives the login of its lifelines from its token.
	old := i.Spec.clone()
	old.Options.Authorization = i.Spec.OldToken
	old.addLifelineUser(old.Options)

	o.CustomClientAuthentication = &tokenRotation{inst: i, users: slices.Concat(o.Users, old.Options.Users)}
}

// Check implements server.Authentication.
func (r *tokenRotation) Check(c server.ClientAuthentication) bool {
	given := c.GetOpts()
	if given.Username == "" {
		isNew := matchesSecret(r.inst.Spec.Options.Authorization, given.Token)
		isOld := matchesSecret(r.inst.Spec.OldToken, given.Token)
		return isNew || isOld
	}

	for _, u := range r.users {
		if u.Username != given.Username || !matchesSecret(u.Password, given.Password) {
			continue
		}

		user := *u
		if user.Account != nil { // The server works with a copy of the only configured account.
			user.Account = r.inst.NATS.SystemAccount()
		}
		c.RegisterUser(&user)
		return true
	}
	return false
}

// matchesSecret compares in constant time. As in nats-server, the configured secret can be a bcrypt hash.
func matchesSecret(configured, given string) bool {
	if _, err := bcrypt.Cost([]byte(configured)); err == nil {
		return bcrypt.CompareHashAndPassword([]byte(configured), []byte(given)) == nil
	}
	return subtle.ConstantTimeCompare([]byte(configured), []byte(given)) == 1
}
