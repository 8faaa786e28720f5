package provision

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natsio"
)

func bucket() jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name: "S", Subjects: []string{"s.>"}, Discard: jetstream.DiscardNew, MaxMsgsPerSubject: 1, MaxBytes: 1 << 20,
		RePublish:   &jetstream.RePublish{Source: "s.>", Destination: "r.>"},
		AllowDirect: true, AllowRollup: true, AllowMsgTTL: true, SubjectDeleteMarkerTTL: 10 * time.Minute,
	}
}

func TestCompareNamesEachDifferenceAndItsFix(t *testing.T) {
	for name, c := range map[string]struct {
		edit func(*jetstream.StreamConfig)
		says []string
	}{
		"subjects":  {func(c *jetstream.StreamConfig) { c.Subjects = []string{"x.>"} }, []string{"subjects is [x.>]", "nats stream edit S --subjects='s.>,x.>' --force"}},
		"retention": {func(c *jetstream.StreamConfig) { c.Retention = jetstream.WorkQueuePolicy }, []string{"retention is", "nats stream rm S"}},
		"discard":   {func(c *jetstream.StreamConfig) { c.Discard = jetstream.DiscardOld }, []string{"discard is", "--discard=new"}},
		"history":   {func(c *jetstream.StreamConfig) { c.MaxMsgsPerSubject = 5 }, []string{"messages per subject is 5 and must be 1", "--max-msgs-per-subject=1"}},
		"size":      {func(c *jetstream.StreamConfig) { c.MaxBytes = -1 }, []string{"size is unlimited", "--max-bytes=1073741824"}},
		"republish": {func(c *jetstream.StreamConfig) { c.RePublish = nil }, []string{"republish is off and must be s.> -> r.>", "--republish-source='s.>' --republish-destination='r.>'"}},
		"TTL and markers": {
			func(c *jetstream.StreamConfig) { c.AllowMsgTTL = false; c.SubjectDeleteMarkerTTL = 0 },
			[]string{"message TTL is off and must be on, TTL of delete markers is 0s and must be 10m0s", "--allow-msg-ttl --subject-del-markers-ttl=10m0s --force"},
		},
		"purge":      {func(c *jetstream.StreamConfig) { c.DenyPurge = true }, []string{"purge is denied", "nats stream rm S"}},
		"direct get": {func(c *jetstream.StreamConfig) { c.AllowDirect = false }, []string{"direct get is off", "--allow-direct"}},
	} {
		t.Run(name, func(t *testing.T) {
			have := bucket()
			c.edit(&have)
			err := checkConfig(have, bucket())
			if !errors.Is(err, natsio.ErrDiffers) {
				t.Fatalf("got %v", err)
			}
			for _, s := range c.says {
				if !strings.Contains(err.Error(), s) {
					t.Errorf("%v\n does not say %q", err, s)
				}
			}
		})
	}
}

func TestCompareLeavesTheRestToTheOperator(t *testing.T) {
	have := bucket()
	have.Subjects = append(have.Subjects, "of.a.newer.version")
	have.Description = "mine"
	have.Storage = jetstream.MemoryStorage
	have.Replicas = 5
	have.MaxBytes, have.MaxMsgs, have.MaxAge = 1<<30, 1000, time.Hour
	have.MaxConsumers = 7
	have.Duplicates = time.Minute
	have.SubjectDeleteMarkerTTL = time.Hour
	have.AllowMsgSchedules = true
	if err := checkConfig(have, bucket()); err != nil {
		t.Error(err)
	}
	log := jetstream.StreamConfig{
		Name: "S", Subjects: []string{"s.>"}, Discard: jetstream.DiscardNew, DiscardNewPerSubject: true, MaxMsgsPerSubject: 10_000, MaxBytes: 1 << 30,
	}
	have = log
	have.MaxMsgsPerSubject = 500
	if err := checkConfig(have, log); err != nil {
		t.Error(err)
	}
}

// A stream that refuses messages when it is full must not drop old ones before that.
func TestCompareLimitPerSubject(t *testing.T) {
	want := jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Discard: jetstream.DiscardNew, MaxBytes: 1 << 30}
	have := want
	have.MaxMsgsPerSubject = 500
	if err := checkConfig(have, want); !errors.Is(err, natsio.ErrDiffers) || !strings.Contains(err.Error(), "--discard-per-subject") {
		t.Error(err)
	}
	have.DiscardNewPerSubject = true
	if err := checkConfig(have, want); err != nil {
		t.Error(err)
	}
}
