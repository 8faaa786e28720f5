package provision

// This file decides the first sizes of new streams. It has no clock and does no I/O.
//
// NATS reserves the whole size limit of a stream, and nobody knows in advance which streams a program fills. New streams
// therefore take their default sizes only from the storage that exceeds several such streams. If that is too little, they
// start with a small share of the free storage, and grow as they fill. A stream that cannot count on growth starts with a
// larger share. With either share, more free storage never gives a stream less, and never leaves less for the others.

const (
	// keptStreams is how many streams of the default size must still fit after a new one has got more than its share.
	keptStreams = 5
	// keptStreamsIfLate replaces it if the free storage is reported late. The streams of every feature and three stores can
	// then follow the same report without overbooking a server.
	keptStreamsIfLate = 9
	// growingShare is the inverse of the share of a stream that can grow, and leastGrowingStart the lower bound of that size.
	growingShare      = 64
	leastGrowingStart = 8 << 20
	// spareShares is how many equal shares the streams that cannot grow leave for later ones.
	spareShares = 8
)

// claim is the demand of a new stream for storage.
type claim struct {
	name string

	want        int64 // The size that it gets if storage is ample.
	isRequested bool  // The user has asked for want, which yields only if the new streams do not fit.
	chosen      int64 // The size from Config.Streams, which never yields, or 0.
	canGrow     bool
}

// supply is the storage that the new streams share.
type supply struct {
	free        int64
	isAccount   bool  // The limit of the account is lower than that of the servers.
	isLate      bool  // On a cluster of servers, free may omit the reservations of the last usageReportDelay.
	defaultSize int64 // of an ordinary stream

	// These are the sums of the sizes from Config.Streams for other streams that exist, and for those that do not yet.
	chosenEarlier, chosenLater int64
}

// kept returns the storage that a stream must leave free if it takes more than its share.
func (s supply) kept() int64 {
	if s.isLate {
		return keptStreamsIfLate * s.defaultSize
	}
	return keptStreams * s.defaultSize
}

// planSizes returns the first sizes of the streams, by name. The sizes that the user has chosen affect the others only if
// everything would not fit otherwise.
func planSizes(claims []claim, s supply) map[string]int64 {
	sizes := map[string]int64{}
	grantsRequests := canGrantRequests(claims, s)
	left := s.free - s.chosenLater
	var flexible []claim
	for _, c := range claims {
		switch {
		case c.chosen > 0:
			sizes[c.name] = c.chosen
		case c.isRequested && grantsRequests:
			sizes[c.name] = c.want
		default:
			flexible = append(flexible, c)
		}
		left -= sizes[c.name]
	}

	var needed int64
	for _, c := range flexible {
		sizes[c.name] = startSize(c, len(claims), s.free+s.chosenEarlier, s.kept())
		needed += sizes[c.name]
	}
	if needed+leastSpare <= left {
		return sizes
	}

	for _, c := range flexible {
		sizes[c.name] = min(sizes[c.name], startSize(c, len(flexible), left, s.kept()))
	}
	return sizes
}

// startSize returns the size of one of n new streams.
func startSize(c claim, n int, free, kept int64) int64 {
	share := free / int64(n+spareShares)
	if c.canGrow {
		share = min(share, max(free/growingShare, leastGrowingStart))
	}

	surplus := (free - kept) / int64(n)
	return max(min(c.want, max(share, surplus)), minStreamBytes)
}

// canGrantRequests reports whether the sizes that the user has asked for fit. They take precedence over streams that the
// cluster may never need. An account must have space for one more such stream.
func canGrantRequests(claims []claim, s supply) bool {
	var needed, largest int64
	for _, c := range claims {
		switch {
		case c.chosen > 0:
			needed += c.chosen
		case c.isRequested:
			needed += c.want
			largest = max(largest, c.want)
		default:
			needed += minStreamBytes
		}
	}

	if s.isAccount {
		needed += largest
	}
	return needed <= s.free
}

// ampleStorage returns the free storage from which every stream gets its wanted or chosen size.
func ampleStorage(claims []claim, kept, chosen int64) int64 {
	var largest int64
	for _, c := range claims {
		largest = max(largest, c.want)
		chosen += c.chosen
	}
	return kept + int64(len(claims))*largest + chosen + leastSpare
}
