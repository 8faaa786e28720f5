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
//	the repairs of files after a crash   made      made        off
//	any other file that cannot be read   proof     a warning   not read
//	the Raft timers                      set       set         unsupported
//
// The hooks into a running server are checked as follows, and tell the user if they fail:
//
//	Hook       Check                                              If it fails
//	natsraft   unless Verified, an election of two scratch        Clustered servers warn. One that lacks Raft logs
//	(guard)    servers at each start of a clustered server        refuses to join a cluster that may have data.
//	natsraft   none, because it uses only the public API          Nothing is logged. A former leader catches up
//	(rollback)                                                    as slowly as with a stock server.
//	isolation  the private fields at each withdrawal and, unless  The server stays in its cluster, and logs the
//	           Verified, that a dial of a route is held           error "cannot withdraw".
//	isolation  unless Verified, the private fields at each start  The warning "cannot suspend elections". A server
//	(campaign) of a clustered server                              that rejoins can depose healthy leaders.
//	resolver   the private field routeResolver, at each start     Start logs "routes cannot reconnect while DNS is
//	           of a clustered server                              down".
//	timers     the values of the variables, before they are set   Start logs "cannot set the election timeout".
//	routegate  a route without a greeting makes it greet all      The warning "admitted a server without checking"
//	           peers
//	filestore  the table above. Unknown files count as data.      The warning "protections ... are off"
//	rekey      nats-server itself reads and writes the copies     Start fails with "cannot rotate", or names a stream.
//	serverlog  none; an unknown message keeps its level           Routine messages appear as warnings.
//	texts.go   only by the tests of this repository               Start quotes a problem without advice. A write
//	                                                              error is logged, but does not stop the server, and
//	                                                              a stop does not wait for the recovery.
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

// ListDisabledProtections names what a server with a directory lacks at a level of support, and what can follow.
func ListDisabledProtections(support Support) []string {
	if support != Unknown {
		return nil
	}
	return []string{
		"the check of checksums and truncated streams (damage can go unnoticed)",
		"the tombstones for overwritten values (deleted keys can return after a crash)",
		"the completion of interrupted batches (a power failure can destroy values and jobs of any age)",
		"the repair of interrupted changes to streams and consumers (one can be missing after a crash)",
		"the corrections of a stream's recovery (sequence numbers can repeat, and a replica can lose messages, after a crash)",
	}
}

// AdviseOnVersion says how to get a verified nats-server. Unlike a requirement, a replacement overrides other modules.
func AdviseOnVersion() string {
	const module = "github.com/nats-io/nats-server/v2"
	latest := verifiedVersions[strings.LastIndex(verifiedVersions, " ")+1:]
	return fmt.Sprintf("update Catga, or rebuild the program after `go mod edit -replace %s=%s@v%s && go mod tidy`", module, module, latest)
}
