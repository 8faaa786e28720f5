package wire

import (
	"fmt"
	"math/big"
	"strings"
)

// Naming is a scheme for the names of a cluster's consumers. A NATS server uses such a name for a directory.
//
// All nodes of a cluster must use the same scheme, or each message would be delivered once per scheme. The choice is
// therefore recorded in the metadata of the stream [Work], and never changes once the cluster has consumers.
type Naming string

const (
	// ClassicNaming separates the parts of a name with colons: w:order:place, n:web-1. It applies if no scheme is
	// recorded, and it is the only scheme that the first releases know.
	ClassicNaming Naming = ""
	// PortableNaming is for servers on Windows, where file names cannot contain a colon and ignore letter case. It
	// separates the parts with plus signs, and appends a case mask if there are uppercase letters: w+order+place,
	// n+Web-1=1.
	PortableNaming Naming = "portable"
)

// NamingKey is the key in the metadata of [Work] whose value is the cluster's [Naming].
const NamingKey = "catga.consumer-names"

// A node that reports missed broadcasts keeps these keys in the metadata of its consumer of [Fanout].
const (
	// MetadataGap is a random positive number, from the creation of the consumer until the node has reported the gap before it.
	MetadataGap = "catga.gap"
	// MetadataCaughtUp is a time in RFC 3339, before which every broadcast was delivered or reported as missed.
	MetadataCaughtUp = "catga.caught-up"
)

// DueConsumer is the consumer of [Later] that all nodes share to forward due messages.
const DueConsumer = "due"

// ParseNaming returns the scheme that the metadata of [Work] records.
func ParseNaming(metadata map[string]string) (Naming, error) {
	n := Naming(metadata[NamingKey])
	if n != ClassicNaming && n != PortableNaming {
		return "", fmt.Errorf("the cluster's stream metadata has %s=%s, which this version of Catga does not know: "+
			"update this node", NamingKey, n)
	}
	return n, nil
}

// Metadata returns the stream metadata that records the scheme. It is nil for [ClassicNaming].
func (n Naming) Metadata() map[string]string {
	if n == ClassicNaming {
		return nil
	}
	return map[string]string{NamingKey: string(n)}
}

// WorkConsumer returns the name of the consumer of [Work] that all handlers of a kind share.
func (n Naming) WorkConsumer(kind string) string {
	if n == PortableNaming {
		return "w+" + strings.ReplaceAll(kind, ".", "+") + caseMask(kind)
	}
	return "w:" + strings.ReplaceAll(kind, ".", ":")
}

// NodeConsumer returns the name of a node's consumers of [Mail] and [Fanout].
func (n Naming) NodeConsumer(node string) string {
	if n == PortableNaming {
		return "n+" + node + caseMask(node)
	}
	return "n:" + node
}

// ParseNodeConsumer is the inverse of [Naming.NodeConsumer] for every scheme. It returns false for a consumer that belongs
// to no node.
func ParseNodeConsumer(name string) (node string, ok bool) {
	if rest, ok := strings.CutPrefix(name, "n+"); ok {
		node, _, _ = strings.Cut(rest, "=")
		return node, true
	}
	return strings.CutPrefix(name, "n:")
}

// caseMask returns a suffix that distinguishes names that differ only in letter case: "=" and a hexadecimal number whose
// bit i is set if byte i is an uppercase letter. Escaping each letter instead would push the longest kind beyond the 255
// bytes that a consumer's name may have.
func caseMask(name string) string {
	var mask big.Int
	for i := range len(name) {
		if 'A' <= name[i] && name[i] <= 'Z' {
			mask.SetBit(&mask, i, 1)
		}
	}
	if mask.Sign() == 0 {
		return ""
	}
	return "=" + mask.Text(16)
}

// NoConsumer is the name of a consumer that is never created. Asking for it reveals whether its stream exists.
const NoConsumer = "probe+none"

// ProbeConsumers returns the names of the short-lived consumers with which a client examines the server's file system.
// lower and upper differ only in letter case, and Windows rejects unportable. id keeps concurrent clients apart.
//
// The question mark makes Wine reject the name too. Unlike Windows, Wine accepts colons.
func ProbeConsumers(id string) (lower, upper, unportable string) {
	base := "probe+" + id + caseMask(id) + "+"
	return base + "a", base + "A", base + ":?"
}
