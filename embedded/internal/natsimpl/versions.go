package natsimpl

import (
	"fmt"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// Support says how far the packages of this tree can rely on a version of nats-server.
type Support int

// These are the levels of support, in ascending order.
const (
	// Unknown is any minor version without a verified release.
	Unknown Support = iota
	// Compatible is an unverified release of a minor version that has a verified one.
	Compatible
	// Verified is a release whose source was reviewed, and with which the tests have passed.
	Verified
)

// verifiedVersions is the table of verified releases.
const verifiedVersions = "2.15.3"

// LinkedSupport returns the support for the nats-server in this program.
func LinkedSupport() Support { return findSupport(server.VERSION) }

func findSupport(version string) Support {
	support := Unknown
	for verified := range strings.FieldsSeq(verifiedVersions) {
		if version == verified {
			return Verified
		}
		if minor := verified[:strings.LastIndex(verified, ".")+1]; strings.HasPrefix(version, minor) {
			support = Compatible
		}
	}
	return support
}

// DescribeMismatch names the linked version of nats-server and the verified ones.
func DescribeMismatch() string {
	return fmt.Sprintf("Catga was verified with nats-server %s, and this program has %s",
		strings.ReplaceAll(verifiedVersions, " ", ", "), server.VERSION)
}
