package filestore

import (
	"bytes"
	"maps"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/durable"
)

// configsFile has a copy of the configuration file of each stream, because nats-server replaces or removes that file before its
// checksum. A copy counts only if it matches the checksum, so an outdated one is harmless.
const configsFile = "../catga.configs"

// Configs holds configuration files as they are stored, by stream. Its JSON form is part of the storage format.
type Configs map[string][]byte

// ReadConfigs returns what RecordConfigs has written, or nil if that is missing or damaged.
func (s *Store) ReadConfigs() (recorded Configs) {
	_ = durable.ReadJSON(s.resolve(configsFile), &recorded) // The copies are taken anew.
	return recorded
}

// RecordConfigs copies the configurations of a running server if they differ from the recorded ones. It returns those that are
// recorded afterwards, so the next call repeats a failed write. It also writes the file if there are no streams, so that
// its absence proves a loss.
func (s *Store) RecordConfigs(recorded Configs) Configs {
	own := New(s.root) // Reading can change a Store, and the caller is a background task.
	current := Configs{}
	for _, name := range own.listNames(streamsDir) {
		d := own.streamDir(name)
		stored, _ := d.readFile(d.dir + "/" + server.JetStreamMetaFile) // After an error, it fails the checksum.
		if !bytes.Equal(stored, recorded[name]) && !d.hasChecksumOf(stored) {
			stored = recorded[name]
		}
		if len(stored) > 0 {
			current[name] = stored
		}
	}

	if recorded != nil && maps.EqualFunc(current, recorded, bytes.Equal) {
		return recorded
	}
	if err := durable.WriteJSON(s.resolve(configsFile), current); err != nil {
		return recorded
	}
	return current
}
