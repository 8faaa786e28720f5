package wire

import "strings"

// Naming is a scheme for the names of a cluster's consumers. All nodes of a cluster must use the same one.
type Naming string

// ClassicNaming separates the parts of a name with colons. It is the zero value.
const ClassicNaming Naming = ""

// DueConsumer is the consumer of [Later] that all nodes share to forward due messages.
const DueConsumer = "due"

// WorkConsumer returns the name of the consumer of [Work] that all handlers of a kind share.
func (Naming) WorkConsumer(kind string) string { return "w:" + strings.ReplaceAll(kind, ".", ":") }

// NodeConsumer returns the name of a node's consumers of [Mail] and [Fanout].
func (Naming) NodeConsumer(node string) string { return "n:" + node }

// ParseNodeConsumer is the inverse of [Naming.NodeConsumer]. It returns false for a consumer that belongs to no node.
func ParseNodeConsumer(name string) (node string, ok bool) { return strings.CutPrefix(name, "n:") }
