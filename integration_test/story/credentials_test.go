//go:build long

package story

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"github.com/catga/catga-go/cluster"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func writeFile(t *testing.T, name string, data []byte) (path string) {
	path = filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// createCertificate returns a file with a key and a self-signed certificate, which servers and clients share.
func createCertificate(t *testing.T) string {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{
		NotAfter:    time.Now().Add(time.Hour),
		DNSNames:    []string{hostName(0), hostName(1), hostName(2)},
		IPAddresses: []net.IP{{127, 0, 0, 1}}, // for the routes of separate servers
	}
	certificate := must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	return writeFile(t, "tls.pem", slices.Concat(
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}),
	))
}

// createOperator returns the configuration of a nats-server in operator mode, and a credentials file for each node ID.
// A scoped signing key holds the generated permissions of each user, as with "catga permissions --nsc".
func createOperator(t *testing.T, nodeIDs ...string) (config string, credentials map[string]string) {
	account := jwt.NewAccountClaims(must(must(nkeys.CreateAccount()).PublicKey()))
	account.Limits.JetStreamLimits = jwt.JetStreamLimits{
		DiskStorage: jwt.NoLimit, MemoryStorage: jwt.NoLimit, Streams: jwt.NoLimit, Consumer: jwt.NoLimit,
	}
	credentials = map[string]string{}
	for _, id := range nodeIDs {
		may := must(cluster.Permissions(cluster.Config{Cluster: clusterName, Node: id}, storeName))
		signingKey := must(nkeys.CreateAccount())
		scope := jwt.NewUserScope()
		scope.Key = must(signingKey.PublicKey())
		scope.Template.Permissions = jwt.Permissions{
			Pub:  jwt.Permission{Allow: may.Publish},
			Sub:  jwt.Permission{Allow: may.Subscribe},
			Resp: &jwt.ResponsePermission{MaxMsgs: may.Responses, Expires: time.Minute},
		}
		account.SigningKeys.AddScopedSigner(scope)

		userKey := must(nkeys.CreateUser())
		user := jwt.NewUserClaims(must(userKey.PublicKey()))
		user.IssuerAccount = account.Subject
		user.SetScoped(true)
		text := must(jwt.FormatUserConfig(must(user.Encode(signingKey)), must(userKey.Seed())))
		credentials[id] = writeFile(t, "shop.creds", text)
	}
	operatorKey := must(nkeys.CreateOperator())
	operator := jwt.NewOperatorClaims(must(operatorKey.PublicKey()))
	system := jwt.NewAccountClaims(must(must(nkeys.CreateAccount()).PublicKey()))
	config = fmt.Sprintf("operator: %s\nsystem_account: %s\nresolver: MEMORY\nresolver_preload: { %[2]s: %s, %s: %s }",
		must(operator.Encode(operatorKey)),
		system.Subject, must(system.Encode(operatorKey)),
		account.Subject, must(account.Encode(operatorKey)))
	return config, credentials
}
