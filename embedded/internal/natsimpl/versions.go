package natsimpl

import (
	"fmt"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// verifiedVersions lists the releases of nats-server whose source was reviewed for this tree, and with which the tests of
// package embedded and the differential test in integration_test/disks have passed.
const verifiedVersions = "2.15.3 2.15.4"

// Support says how far this tree relies on a version of nats-server:
//
//	Part                                 Verified  Compatible  Unknown
//	the seal of a store                  proof     proof       proof
//	the marks of a store                 proof     proof       not read
//	checksums of records and snapshots   proof     proof       not read
//	any other file that cannot be read   proof     a warning   not read
//	the Raft timers                      set       set         unsupported
//
// The rest needs no version. The route gate greets its peers even if it does not recognize the log, an unknown message
// keeps its level, and unknown files count as data.
type Support int

// These are the levels of support, in ascending order.
const (
	// Unknown is any minor version without a verified release.
	Unknown Support = iota
	// Compatible is an unverified release of a minor version that has a verified one. It reads the same records, but may
	// write its files in another order or under other names.
	Compatible
	// Verified is a release in verifiedVersions.
	Verified
)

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
