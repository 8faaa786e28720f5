package main

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/nats-io/nats.go"
	"golang.org/x/net/proxy"
)

// apply is a nats.Option that configures authentication, TLS and the proxy.
func (s natsSettings) apply(o *nats.Options) error {
	if s.InboxPrefix != "" {
		if err := nats.CustomInboxPrefix(s.InboxPrefix)(o); err != nil {
			return err
		}
	}
	return errors.Join(s.applyLogin(o), s.applyTLS(o), s.applyProxy(o))
}

func (s natsSettings) applyLogin(o *nats.Options) error {
	o.Token = cmp.Or(o.Token, s.Token) // a login in the URL takes precedence
	switch {
	case s.User != "":
		if o.User == "" {
			o.User, o.Password = s.User, s.Password
		}
	case s.Creds != "":
		if err := nats.UserCredentials(expandPath(s.Creds))(o); err != nil {
			return fmt.Errorf("read the credentials file: %w", err)
		}
	case s.NKey != "":
		login, err := nats.NkeyOptionFromSeed(expandPath(s.NKey))
		if err != nil {
			return fmt.Errorf("read the NKey file: %w", err)
		}
		return login(o)
	case s.JWT != "" && s.Seed != "":
		return nats.UserJWTAndSeed(s.JWT, s.Seed)(o)
	case s.JWT != "": // a bearer token needs no signature
		o.UserJWT = func() (string, error) { return s.JWT, nil }
		o.SignatureCB = func([]byte) ([]byte, error) { return nil, nil }
	}
	return nil
}

func (s natsSettings) applyTLS(o *nats.Options) error {
	if s.Cert == "" && s.Key == "" && s.CA == "" && !s.TLSFirst {
		return nil
	}
	o.Secure, o.TLSHandshakeFirst, o.TLSConfig = true, s.TLSFirst, &tls.Config{MinVersion: tls.VersionTLS12}
	if s.CA != "" {
		if err := nats.RootCAs(expandPath(s.CA))(o); err != nil {
			return fmt.Errorf("read the CA file: %w", err)
		}
	}
	if s.Cert == "" && s.Key == "" {
		return nil
	}
	if s.Cert == "" || s.Key == "" {
		return errors.New("a client certificate needs both --tlscert (NATS_CERT) and --tlskey (NATS_KEY)")
	}
	return nats.ClientCert(expandPath(s.Cert), expandPath(s.Key))(o)
}

func (s natsSettings) applyProxy(o *nats.Options) error {
	if s.SocksProxy == "" {
		return nil
	}
	u, err := url.Parse(s.SocksProxy)
	if err == nil {
		o.CustomDialer, err = proxy.FromURL(u, proxy.Direct)
	}
	if err != nil { // not wrapped, because it can quote the proxy's password
		return errors.New("invalid SOCKS proxy: use socks5://host:port")
	}
	o.SkipHostLookup = true // the proxy resolves the server's name
	return nil
}

// expandPath expands environment variables and a leading "~", which the paths in a context may contain.
func expandPath(path string) string {
	if fileExists(path) {
		return path
	}
	path = os.ExpandEnv(path)
	if rest, ok := strings.CutPrefix(path, "~"); ok {
		for _, home := range homeDirs() {
			if inHome := filepath.Join(home, rest); fileExists(inHome) {
				return inHome
			}
		}
	}
	return path
}
