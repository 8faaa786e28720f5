package lifeline

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"net"
	"net/url"

	"github.com/nats-io/nats.go"
)

// session carries the NATS protocol over a socket, with or without TLS.
type session struct {
	net.Conn
	socket   *socket
	security security

	greeting    []byte
	hasLoggedIn bool
}

func (s *session) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	if !s.hasLoggedIn {
		s.greeting = append(s.greeting, p[:n]...)
	}
	return n, err
}

// Write changes the login, so that the server does not announce changes of its cluster. The exit of a process that embeds a
// server is such a change, and an announcement that crosses the end of the stream would spoil the proof.
func (s *session) Write(p []byte) (int, error) {
	if s.hasLoggedIn {
		return s.Conn.Write(p)
	}
	s.hasLoggedIn = true
	if s.security.isRequired || bytes.Contains(s.greeting, []byte(`"tls_required":true`)) {
		s.Conn = tls.Client(s.socket, s.security.config)
	}
	return s.Conn.Write(bytes.Replace(p, []byte(`,"protocol":1,`), []byte(`,"protocol":0,`), 1))
}

// Close omits the closing alert of TLS, which the server would read as an orderly end.
func (s *session) Close() error { return s.socket.Close() }

// security holds the TLS settings of a connection.
type security struct {
	config     *tls.Config
	isRequired bool // Otherwise, the server decides.
}

// resolveSecurity returns the TLS settings for the only server in o.
func resolveSecurity(o nats.Options) (security, error) {
	server, err := url.Parse(o.Servers[0])
	if err != nil {
		return security{}, impossibleError("the URL of the NATS server is invalid") // The cause would quote its password.
	}
	config := cmp.Or(o.TLSConfig.Clone(), &tls.Config{})
	config.ServerName = cmp.Or(config.ServerName, server.Hostname())
	if o.TLSCertCB != nil {
		config.Certificates = make([]tls.Certificate, 1)
		config.Certificates[0], err = o.TLSCertCB()
	}
	if err == nil && o.RootCAsCB != nil {
		config.RootCAs, err = o.RootCAsCB()
	}
	return security{config: config, isRequired: o.Secure || server.Scheme == "tls"}, err
}
