package embedded

import (
	"crypto/tls"
	"fmt"
	"regexp"
	"time"

	"github.com/catga/catga-go/embedded/internal/natsimpl/timers"
	"github.com/catga/catga-go/internal/setting"
)

// This file finds the mistakes in a well-formed Config with which a server would expose, split or lose its data. They do
// no harm in a client, which often shares its configuration with the servers, so only a process that starts a server is
// refused.

// minPlausibleSize is the smallest limit that was probably meant as bytes.
const minPlausibleSize = 64 << 10

// referencePattern matches ${NAME}, $(NAME) and $NAME. It must match a whole value, because passwords often contain
// a dollar sign.
var referencePattern = regexp.MustCompile(`^\$(\{.+\}|\(.+\)|[A-Z][A-Z0-9_]+)$`)

// validateServer is [Config.validate] for a process that starts a server.
func (c Config) validateServer() (settings, error) {
	s, problems := c.parse()

	for _, mistake := range c.envMistakes {
		if mistake.affects(c) {
			problems.add("%s", mistake.text)
		}
	}
	if s.isExposed() && !s.requiresLogin() && !s.AllowAnonymous {
		problems.add("Addr %.200q needs a login, or other machines could read and write everything: set Token (CATGA_TOKEN) or "+
			"Users, listen on 127.0.0.1, or set AllowAnonymous (CATGA_ALLOW_ANONYMOUS=true) if the network authenticates clients", s.Addr)
	}
	s.checkSecrets(problems.add)
	s.checkQuantities(problems.add)

	return s, problems.asError()
}

// requiresLogin reports whether clients must present credentials or a certificate from a configured authority.
func (c Config) requiresLogin() bool {
	verifiesCertificates := c.TLS != nil && c.TLS.ClientAuth == tls.RequireAndVerifyClientCert && c.TLS.ClientCAs != nil
	return c.Token != "" || len(c.Users) > 0 || verifiesCertificates
}

// checkSecrets reports the secrets that anyone could guess, because they are the name of a variable instead of its value.
// OldToken and OldEncryptionKey are exempt, because they hold such a value while it is being corrected.
func (c Config) checkSecrets(problem func(format string, args ...any)) {
	check := func(field, secret, remedy string) {
		if referencePattern.MatchString(setting.Clean(secret)) {
			problem("%s is an unexpanded variable, such as ${NAME}: set it to the secret itself%s", field, remedy)
		}
	}

	check("Token (CATGA_TOKEN)", c.Token,
		", and keep the present value in OldToken (CATGA_OLD_TOKEN) for as long as clients use it")
	check("EncryptionKey (CATGA_ENCRYPTION_KEY)", c.EncryptionKey,
		", and copy the present value to OldEncryptionKey (CATGA_OLD_ENCRYPTION_KEY) if Dir has data")
	check("Cluster.Secret (CATGA_SECRET)", c.Cluster.Secret, " on all machines, and restart them together")
	check("Cluster.OperatorPassword (CATGA_OPERATOR_PASSWORD)", c.Cluster.OperatorPassword, "")
	for i, u := range c.Users {
		check(fmt.Sprintf("the Password of Users[%d]", i), u.Password, "")
	}
}

// checkQuantities reports the durations and sizes that lack their unit, are out of range, or would have no effect.
func (c Config) checkQuantities(problem func(format string, args ...any)) {
	if c.SyncEvery != 0 && c.SyncEvery < time.Millisecond {
		problem("SyncEvery is %v: use 0 to sync each write, or an interval such as 5*time.Second", c.SyncEvery)
	}
	for name, size := range map[string]int64{"MaxMemory": c.MaxMemory, "MaxStore": c.MaxStore} {
		if size != 0 && size < minPlausibleSize {
			problem("%s is %d: use 0 for the default, or bytes, such as 10<<30 for 10 GiB", name, size)
		}
	}

	expectsDisk := c.SyncEvery > 0 || c.MaxStore > 0
	if expectsDisk && c.Dir == "" {
		problem("SyncEvery and MaxStore need Dir, without which all data is lost when the server stops: set Dir, or remove them")
	}

	timeout := c.Cluster.ElectionTimeout
	if err := timers.CheckRange(timeout); c.Cluster.isEnabled() && timeout != 0 && err != nil {
		problem("Cluster.ElectionTimeout is %v: %v", timeout, err)
	}
}
