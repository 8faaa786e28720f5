package wire

import "strings"

// statePrefix starts the short name of a state store's bucket.
const statePrefix = "state."

// ShortName returns the name by which users refer to a stream in their configuration and on the command line, such as
// "work" or "jobs".
func (s Stream) ShortName() string {
	switch s {
	case Members:
		return "members"
	case Heartbeats:
		return "heartbeats"
	default:
		return strings.ToLower(strings.TrimPrefix(string(s), string(Members)+"-"))
	}
}

// StateShortName returns the short name of a state store's bucket, such as "state.accounts".
func StateShortName(store string) string { return statePrefix + store }

// NamedStream is a stream of the layout or the bucket of a state store, under both of its names.
type NamedStream struct {
	Short, Name string
	// Store is the name of the state store, or empty for a stream of the layout.
	Store string
	// AgeLimit and SubjectLimit are as in [StreamLayout].
	AgeLimit, SubjectLimit bool
}

// ParseStore returns the cluster and the name of the state store that a stream backs. Both may contain "_", so only feed, the
// wildcard to which the stream republishes its keys, tells where one ends.
func ParseStore(stream, feed string) (c Cluster, store string, ok bool) {
	rest, _ := strings.CutPrefix(stream, bucketStreamPrefix+stateBucketPrefix)
	for i := range len(rest) {
		c, store = Cluster(rest[:i]), rest[i+1:]
		if c.StateBucket(store).Stream() == stream && c.StateFeedSubject(store, ">") == feed {
			return c, store, true
		}
	}
	return "", "", false
}

// LookupStream finds a stream of the cluster by its short name or by its name on the server.
func (c Cluster) LookupStream(name string) (NamedStream, bool) {
	for _, l := range layout {
		if short, full := l.Stream.ShortName(), c.Stream(l.Stream); name == short || name == full {
			return NamedStream{Short: short, Name: full, AgeLimit: l.AgeLimit, SubjectLimit: l.SubjectLimit}, true
		}
	}
	store, ok := strings.CutPrefix(name, statePrefix)
	if !ok {
		store, ok = strings.CutPrefix(name, c.StateBucket("").Stream())
	}
	if !ok || CheckStore(store) != nil {
		return NamedStream{}, false
	}
	return NamedStream{Short: StateShortName(store), Name: c.StateBucket(store).Stream(), Store: store, AgeLimit: true}, true
}
