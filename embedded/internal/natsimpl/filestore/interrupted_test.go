package filestore

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/catga/catga-go/internal/natstest"
)

func TestChangeIsSettledOnlyIfNoMessageCanBeLost(t *testing.T) {
	natstest.Scenario(t)
	const config, checksum = streamsDir + "/S/meta.inf", streamsDir + "/S/meta.sum"
	lowerLimit := func(s *Store) {
		changed := bytes.Replace(must(s.readFile(config)), []byte(`"max_msgs":3`), []byte(`"max_msgs":1`), 1)
		must(0, os.WriteFile(s.resolve(config), changed, 0o600))
	}
	lowerLimitBesideOtherChecksum := func(s *Store) {
		lowerLimit(s)
		must(0, os.WriteFile(s.resolve(checksum+tempSuffix), must(s.readFile(checksum)), 0o600))
	}
	removeConfig := func(s *Store) { must(0, os.Remove(s.resolve(config))) }
	removeConfigAndEditChecksum := func(edit func(sum []byte) []byte) func(*Store) {
		return func(s *Store) {
			removeConfig(s)
			must(0, os.WriteFile(s.resolve(checksum), edit(must(s.readFile(checksum))), 0o600))
		}
	}
	zeroChecksum := removeConfigAndEditChecksum(func(sum []byte) []byte { return make([]byte, len(sum)) })
	truncateChecksum := removeConfigAndEditChecksum(func([]byte) []byte { return nil })
	changeDigit := removeConfigAndEditChecksum(func(sum []byte) []byte {
		if sum[0] == '0' {
			return append([]byte("1"), sum[1:]...)
		}
		return append([]byte("0"), sum[1:]...)
	})
	updateAndDelete := removeConfigAndEditChecksum(func([]byte) []byte { return []byte(formatChecksum("S", []byte("newer"))) })
	removeConfigAfterMarks := func(s *Store) {
		must(0, s.WriteMarks(map[string]Mark{"S": {LastSeq: 3}}))
		removeConfig(s)
	}
	deleteBeforeFirstCopy := func(s *Store) {
		New(s.resolve("../empty")).RecordConfigs(nil) // The server has started without streams.
		removeConfigAfterMarks(s)
	}

	for name, c := range map[string]struct {
		change            func(*Store)
		hasCopy, isSealed bool
		want              Action // Without one, the store must be refused.
	}{
		"flipped limit":                      {change: lowerLimit},
		"flipped limit during an update":     {change: lowerLimitBesideOtherChecksum},
		"flipped limit with a copy":          {change: lowerLimit, hasCopy: true, want: RestoredConfig},
		"missing configuration":              {change: removeConfig, want: FinishedDeletion},
		"missing configuration with a copy":  {change: removeConfig, hasCopy: true, want: RestoredConfig},
		"missing configuration after a stop": {change: removeConfig, isSealed: true},
		"missing configuration and copies":   {change: removeConfigAfterMarks},
		"deletion with a zeroed checksum":    {change: zeroChecksum, hasCopy: true},
		"deletion with an empty checksum":    {change: truncateChecksum},
		"deletion with a flipped checksum":   {change: changeDigit, hasCopy: true},
		"deletion right after an update":     {change: updateAndDelete, hasCopy: true, want: FinishedDeletion},
		"deletion right after the creation":  {change: deleteBeforeFirstCopy, want: FinishedDeletion},
	} {
		t.Run(name, func(t *testing.T) {
			s := fillStore(t, t.TempDir(), "", jetstream.StreamConfig{MaxMsgs: 3}, 3, 5)
			if c.hasCopy {
				s.RecordConfigs(nil)
			}
			if c.isSealed {
				must(0, s.Seal(nil))
			}
			c.change(s)

			var got Action
			for _, settled := range must(s.SettleInterruptedChanges("i")) {
				got = settled.Action
			}
			if got != c.want {
				t.Errorf("got the action %q, want %q", got, c.want)
			}
			if got, want := isDamaged(t, s), c.want == ""; got != want {
				t.Errorf("damaged = %v, want %v", got, want)
			}
			block := s.streamDir("S").blockFile(1)
			if c.want == FinishedDeletion {
				block = "../" + AsideDir + "/i/" + block
			}
			if !s.exists(block) {
				t.Errorf("%s is missing, want the messages there", block)
			}
		})
	}
}

func TestConsumerWithAZeroedChecksumIsNotBeingDeleted(t *testing.T) {
	natstest.Scenario(t)
	dir := t.TempDir()
	s := fillStore(t, dir, "secret", jetstream.StreamConfig{}, 1, 5)
	useServer(t, dir, "secret", func(js jetstream.JetStream) {
		must(must(js.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: "c"})).Next())
		natstest.Eventually(t, "the delivery is stored", func() bool { return must(s.streamDir("S").readPosition("c")) == 1 })
	})
	must(0, os.Remove(s.resolve(streamsDir+"/S/obs/c/meta.key")))
	must(0, os.WriteFile(s.resolve(streamsDir+"/S/obs/c/meta.sum"), make([]byte, 16), 0o600))

	settled := must(s.SettleInterruptedChanges("i"))
	if !isDamaged(t, s) {
		t.Errorf("got the repairs %v and no damage, want damage", settled)
	}
}

// The file system decides in which order a deletion removes the files, so a trace shows only one of the orders.
func TestConsumerCanBeCreatedOverAnyRemainsOfItsDeletion(t *testing.T) {
	natstest.Scenario(t)
	files := []string{"meta.inf", "meta.sum", "meta.key", "o.dat"}
	create := func(js jetstream.JetStream) {
		must(js.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: "c"}))
	}
	for _, key := range []string{"", "secret"} {
		for subset := range 1 << len(files) {
			removed := slices.DeleteFunc(slices.Clone(files), func(file string) bool { return subset>>slices.Index(files, file)&1 == 0 })
			dir := t.TempDir()
			s := fillStore(t, dir, key, jetstream.StreamConfig{}, 1, 5)
			useServer(t, dir, key, func(js jetstream.JetStream) {
				create(js)
				must(must(js.Consumer(t.Context(), "S", "c")).Next())
				natstest.Eventually(t, "the delivery is stored", func() bool { return must(s.streamDir("S").readPosition("c")) == 1 })
			})
			for _, file := range removed {
				must(0, os.RemoveAll(s.resolve(streamsDir+"/S/obs/c/"+file)))
			}

			must(s.SettleInterruptedChanges("i"))
			if isDamaged(t, s) {
				t.Fatalf("key %q, without %v: got damage, want none", key, removed)
			}
			useServer(t, dir, key, create)
			useServer(t, dir, key, func(js jetstream.JetStream) {
				if _, err := js.Consumer(t.Context(), "S", "c"); err != nil {
					t.Errorf("key %q, without %v: Consumer() after a restart = %v, want nil", key, removed, err)
				}
			})
		}
	}
}

// nats-server stages the key and the configuration of a new consumer, writes the checksum, and then renames the staged files.
func TestInterruptedCreationOfAConsumerRaisesNoAlarm(t *testing.T) {
	natstest.Scenario(t)
	create := func(js jetstream.JetStream) {
		must(js.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: "c"}))
	}
	for _, files := range [][]string{
		{"meta.key.new"},
		{"meta.key.new", "meta.inf.new.tmp"},
		{"meta.key.new", "meta.inf.new"},
		{"meta.key.new", "meta.inf.new", "meta.sum"},
		{"meta.key", "meta.inf.new", "meta.sum"},
	} {
		dir := t.TempDir()
		s := fillStore(t, dir, "secret", jetstream.StreamConfig{}, 1, 5)
		useServer(t, dir, "secret", create)

		consumer, finished := s.resolve(streamsDir+"/S/obs/c"), filepath.Join(t.TempDir(), "finished")
		must(0, os.Rename(consumer, finished))
		must(0, os.Mkdir(consumer, 0o700))
		for _, file := range files {
			finalName, _, _ := strings.Cut(file, stagedSuffix)
			must(0, os.Rename(filepath.Join(finished, finalName), filepath.Join(consumer, file)))
		}

		if settled := must(s.SettleInterruptedChanges("i")); len(settled) > 0 || isDamaged(t, s) {
			t.Errorf("with %v: got the repairs %v or damage, want neither", files, settled)
		}
		useServer(t, dir, "secret", create)
	}
}
