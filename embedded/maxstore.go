package embedded

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/nats-io/nats-server/v2/server"
)

// minClusterStore is the lower bound of the default MaxStore for a clustered server. A cluster accounts for new streams
// with a delay of seconds, so it accepts more reservations than a small disk can hold, and nats-server would reject all
// those streams after a restart. One Catga cluster reserves 5.4 GiB.
const minClusterStore = 6 << 30

// isSmallDisk reports whether the default limit of nats-server, three quarters of the free and the held bytes, is below
// the needed one.
func isSmallDisk(free, held, needed int64) bool { return free/4*3+held/4*3 < needed }

// defaultMaxStore returns the limit of a server without Config.MaxStore, or -1 to derive it from the free space. Streams
// may have grown while more was free, and a clustered server stops those whose reservations exceed its limit.
func (s settings) defaultMaxStore() int64 {
	if !s.Cluster.isEnabled() {
		return -1
	}
	needed := max(minClusterStore, s.sumReservations())
	if isSmallDisk(freeSpace(s.Dir), dirSize(s.Dir), needed) {
		return needed
	}
	return -1
}

// sumReservations returns the total of the size limits of the unencrypted streams in the data directory. The server cannot
// be asked, because it stops the streams that exceed its limit while it starts.
func (s settings) sumReservations() (sum int64) {
	for _, stream := range listStreamDirs(s.Dir) {
		stored, _ := os.ReadFile(filepath.Join(stream, server.JetStreamMetaFile)) // nats-server reports any error.
		var config server.StreamConfig
		if json.Unmarshal(stored, &config) == nil {
			sum += max(config.MaxBytes, 0)
		}
	}
	return sum
}

// insufficientStorageText occurs in the health check of a server that has stopped a stream because it cannot reserve its
// size. The server does not try again until it restarts.
const insufficientStorageText = "stream assignment error: insufficient storage"

// explainInsufficientStorage returns the error for a server whose health check has that text.
func (i *instance) explainInsufficientStorage(health string) error {
	var limit int64
	if config := i.srv.JetStreamConfig(); config != nil {
		limit = config.MaxStore
	}
	advice := "set MaxStore to at least the total of the limits that `catga streams ls` shows"
	if reserved := i.set.sumReservations(); reserved > limit {
		advice = fmt.Sprintf("set MaxStore to at least %d", reserved)
	}
	return &detailedError{sentinel: ErrNotReady, text: fmt.Sprintf(
		"the size limits of the streams add up to more than this server's MaxStore of %d bytes: %s, "+
			"or lower the limits with `catga streams set` (%.300s)", limit, advice, health)}
}
