package main

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
	"golang.org/x/net/proxy"
)

// apply is a nats.Option that configures authentication, TLS and the proxy. It reads the files itself, because
// nats.go rejects those that were saved with a byte order mark or as UTF-16.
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
		creds, _, err := readKeyFile(s.Creds)
		if err != nil {
			return fmt.Errorf("read the credentials file: %w", err)
		}
		return nats.UserCredentialBytes(creds)(o)
	case s.NKey != "":
		_, pair, err := readKeyFile(s.NKey)
		if err != nil {
			return fmt.Errorf("read the NKey file: %w", err)
		}
		public, err := pair.PublicKey()
		if err != nil {
			return err
		}
		return nats.Nkey(public, pair.Sign)(o)
	case s.JWT != "" && s.Seed != "":
		return nats.UserJWTAndSeed(s.JWT, s.Seed)(o)
	case s.JWT != "": // a bearer token needs no signature
		o.UserJWT = func() (string, error) { return s.JWT, nil }
		o.SignatureCB = func([]byte) ([]byte, error) { return nil, nil }
	}
	return nil
}

// readKeyFile returns the text of a credentials or seed file, and the user's key pair in it.
func readKeyFile(path string) ([]byte, nkeys.KeyPair, error) {
	text, err := readTextFile(expandPath(path))
	if err != nil {
		return nil, nil, err
	}
	text = trimLines(text)
	pair, err := nkeys.ParseDecoratedUserNKey(text)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, pair, nil
}

// trimLines removes the white space around each line, which package nkeys would take for a part of the key.
func trimLines(text []byte) (trimmed []byte) {
	for line := range bytes.Lines(text) {
		trimmed = append(trimmed, bytes.TrimSpace(line)...)
		trimmed = append(trimmed, '\n')
	}
	return trimmed
}

func (s natsSettings) applyTLS(o *nats.Options) error {
	if s.Cert == "" && s.Key == "" && s.CA == "" && !s.TLSFirst {
		return nil
	}
	o.Secure, o.TLSHandshakeFirst, o.TLSConfig = true, s.TLSFirst, &tls.Config{MinVersion: tls.VersionTLS12}
	if s.CA != "" {
		pem, err := readTextFile(expandPath(s.CA))
		if err != nil {
			return fmt.Errorf("read the CA file: %w", err)
		}
		o.TLSConfig.RootCAs = x509.NewCertPool()
		if !o.TLSConfig.RootCAs.AppendCertsFromPEM(pem) {
			return fmt.Errorf("the CA file %s contains no PEM certificate", s.CA)
		}
	}
	if s.Cert == "" && s.Key == "" {
		return nil
	}
	if s.Cert == "" || s.Key == "" {
		return errors.New("a client certificate needs both --tlscert (NATS_CERT) and --tlskey (NATS_KEY)")
	}
	cert, certErr := readTextFile(expandPath(s.Cert))
	key, keyErr := readTextFile(expandPath(s.Key))
	pair, pairErr := tls.X509KeyPair(cert, key)
	if err := cmp.Or(certErr, keyErr, pairErr); err != nil {
		return fmt.Errorf("read the client certificate: %w", err)
	}
	o.TLSConfig.Certificates = []tls.Certificate{pair}
	return nil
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
