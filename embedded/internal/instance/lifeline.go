package instance

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"encoding/json"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/internal/natsio/lifeline"
	"github.com/catga/catga-go/internal/wire"
)

// This file lets the nodes prove each other's exits: see package lifeline.

var _ lifeline.PeerAccess = (*Instance)(nil)

// DescribeLifelines answers the queries for a lifeline in place of nats-server, which hides the closed connections of the
// default account from that account.
func (i *Instance) DescribeLifelines(nc *nats.Conn) error {
	srv := i.NATS
	_, err := nc.Subscribe(wire.ConnectionsSubject, func(m *nats.Msg) {
		var query server.ConnzOptions
		if json.Unmarshal(m.Data, &query) != nil || query.CID == 0 || query.State != server.ConnAll {
			return
		}
		found, err := srv.Connz(&server.ConnzOptions{CID: query.CID, State: server.ConnAll})
		if err != nil || len(found.Conns) != 1 || !lifeline.IsLine(found.Conns[0].Name) {
			return
		}
		reply, _ := json.Marshal(server.ServerAPIResponse{Server: &server.ServerInfo{ID: srv.ID()}, Data: found})
		_ = m.Respond(reply) // A lost reply only delays a failover.
	})
	return err
}

// lifelineLogin returns the credentials with which the servers of a cluster open lifelines to each other. They permit
// nothing else. The result is empty if clients need no credentials, or if the servers share no secret.
func (s Spec) lifelineLogin() login {
	o := s.Options
	secret := cmp.Or(o.Cluster.Password, o.Authorization)
	needsLogin := len(o.Users)+len(o.Nkeys) > 0 || o.Authorization != ""
	if !s.IsClustered() || !needsLogin || secret == "" {
		return login{}
	}
	const user = InternalUserPrefix + "lifeline"
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(user))
	return login{user, hex.EncodeToString(mac.Sum(nil))}
}

// addLifelineUser lets the peers log in with lifelineLogin.
func (s Spec) addLifelineUser(o *server.Options) {
	if l := s.lifelineLogin(); l.user != "" {
		none := &server.Permissions{
			Publish:   &server.SubjectPermission{Deny: []string{">"}},
			Subscribe: &server.SubjectPermission{Deny: []string{">"}},
		}
		o.Users = append(o.Users, &server.User{Username: l.user, Password: l.password, Permissions: none})
	}
}

// ConfigureLifeline implements lifeline.PeerAccess.
func (i *Instance) ConfigureLifeline(o *nats.Options) {
	l := i.Spec.lifelineLogin()
	o.Token, o.User, o.Password = "", l.user, l.password
	if i.Spec.Options.TLSConfig == nil {
		return
	}
	// A peer advertises an IP address, which its certificate may not name. The connection carries no data, and counts only
	// once the peer has confirmed it through the routes.
	o.Secure = true
	o.TLSConfig = &tls.Config{InsecureSkipVerify: true}
	for _, own := range []*tls.Config{i.Spec.Options.TLSConfig, i.Spec.Options.Cluster.TLSConfig} {
		if own != nil {
			o.TLSConfig.Certificates = append(o.TLSConfig.Certificates, own.Certificates...)
		}
		if own != nil && own.GetClientCertificate != nil {
			o.TLSConfig.GetClientCertificate = own.GetClientCertificate
		}
	}
}
