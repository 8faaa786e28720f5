package instance

import (
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/catga/catga-go/embedded/internal/natsimpl/filestore"
)

const (
	// minClusterStore is the lower bound of the default MaxStore for a clustered server. An empty one must accept the streams
	// that its cluster has, and a cluster of an earlier release has reserved 5.4 GiB whatever its disks.
	minClusterStore = 6 << 30
	// storeHeadroom is added to the reservations, because a server that has reached its limit even refuses to shrink a stream.
	storeHeadroom = 1 << 30
)

// measureDisk returns the space for streams: Config.MaxStore, or three quarters of the free and the held bytes. The rest is for
// Raft logs and for blocks that are partly deleted.
func (i *Instance) measureDisk() int64 {
	if limit := i.Spec.Options.JetStreamMaxStore; limit > 0 {
		return limit
	}
	return freeSpace(i.Dir.Path)/4*3 + dirSize(i.Dir.Path)/4*3
}

// isSmallDisk reports whether the default limit of nats-server, three quarters of the free and the held bytes, is below
// the needed one.
func isSmallDisk(free, held, needed int64) bool { return free/4*3+held/4*3 < needed }

// defaultMaxStore returns the limit of a server without Config.MaxStore, or -1 to derive it from the free space. Streams
// may have grown while more was free, and a clustered server stops those whose reservations exceed its limit.
func (i *Instance) defaultMaxStore() int64 {
	if !i.Spec.IsClustered() {
		return -1
	}
	needed := max(minClusterStore, filestore.SumReservations(i.Dir.Store())+storeHeadroom)
	if isSmallDisk(freeSpace(i.Dir.Path), dirSize(i.Dir.Path), needed) {
		return needed
	}
	return -1
}

// AdviseOnStorage says what a server needs whose health check lacks storage.
func (i *Instance) AdviseOnStorage() string {
	var limit int64
	if config := i.NATS.JetStreamConfig(); config != nil {
		limit = config.MaxStore
	}
	needed := "the total of the limits that `catga streams ls` shows"
	if reserved := filestore.SumReservations(i.Dir.Store()); reserved > limit {
		needed = fmt.Sprint(reserved)
	}
	return fmt.Sprintf("the size limits of the streams add up to more than this server's MaxStore of %d bytes: "+
		"set MaxStore to at least %s, or lower the limits with `catga streams set`", limit, needed)
}

// dirSize returns the total size of the files under path, in bytes.
func dirSize(path string) (sum int64) {
	_ = filepath.WalkDir(path, func(_ string, f fs.DirEntry, err error) error {
		if err != nil {
			return nil // nats-server reports the error.
		}
		if i, err := f.Info(); err == nil && !i.IsDir() {
			sum += i.Size()
		}
		return nil
	})
	return sum
}
