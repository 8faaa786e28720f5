package sqltx

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"time"

	"github.com/catga/catga-go/internal/natsio"
)

// This file decides when the relay reads the outbox. It has no clock and does no I/O.
//
// A sender cannot tell when or whether its transaction commits, so it announces the checksum of each row that it has
// inserted. The relay polls with exponential backoff until it has found those rows.

const (
	minPollInterval  = 2 * time.Millisecond
	busyPollInterval = 10 * time.Millisecond  // also the shortest average interval
	busyPeriod       = 100 * time.Millisecond // most transactions commit within this time after a Send
	pollBurst        = 5                      // polls that can exceed the average rate

	// idlePollInterval stays below a second, after which pgx would ping the connection before each poll.
	idlePollInterval = 950 * time.Millisecond

	announcementTTL  = 4 * time.Second // by then, the backoff has reached idlePollInterval
	maxAnnouncements = 2 * pageRows
	checksumBytes    = 4
)

func checksumOf(row []byte) uint32 { return crc32.ChecksumIEEE(row) }

type announcement struct {
	checksum uint32
	at       time.Time
}

// pollSchedule is the state of one relay.
type pollSchedule struct {
	expected []announcement // the rows that have not been found, oldest first
	unknown  time.Time      // when rows may last have been inserted without an announcement
	lastPoll time.Time
	allowed  time.Time // the earliest time for a poll, according to a token bucket
}

// recordAnnouncement takes the body of a sender's message.
func (s *pollSchedule) recordAnnouncement(body []byte, now time.Time) {
	for ; len(body) >= checksumBytes; body = body[checksumBytes:] {
		s.expected = append(s.expected, announcement{binary.BigEndian.Uint32(body), now})
	}
	if surplus := len(s.expected) - maxAnnouncements; surplus > 0 {
		s.unknown = laterOf(s.unknown, s.expected[surplus-1].at)
		s.expected = s.expected[surplus:]
	}
}

// recordPoll takes the checksums of the rows that a poll has found.
func (s *pollSchedule) recordPoll(found map[uint32]bool, now time.Time) {
	s.expected = slices.DeleteFunc(s.expected, func(a announcement) bool {
		return found[a.checksum] || now.Sub(a.at) > announcementTTL
	})
	s.lastPoll = now
	s.allowed = laterOf(s.allowed, now.Add(-pollBurst*busyPollInterval)).Add(busyPollInterval)
}

// nextPoll returns when to read the outbox again.
func (s *pollSchedule) nextPoll() time.Time {
	latest := s.unknown
	if n := len(s.expected); n > 0 {
		latest = laterOf(latest, s.expected[n-1].at)
	}
	age := s.lastPoll.Sub(latest)
	busyPause := natsio.DelayByAge(age, 2, minPollInterval, busyPollInterval)
	pause := natsio.DelayByAge(age-busyPeriod, 3, busyPause, idlePollInterval)
	return laterOf(s.allowed, s.lastPoll.Add(pause))
}

func laterOf(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
