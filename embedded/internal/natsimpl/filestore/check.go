package filestore

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/natsimpl"
)

// Check reads the whole store, one block at a time, and changes nothing. syncsAlways says that the server syncs every
// write. It then rebuilds the part of a replicated stream that follows its snapshot from the Raft log.
func (s *Store) Check(ctx context.Context, syncsAlways bool) (*Report, error) {
	defer s.dropBuffers()
	s.ledger = s.readLedger()
	s.isCanceled = func() bool { return ctx.Err() != nil }
	r := &Report{IsSealed: s.ledger.isSeal(), Copies: map[string]*Copy{}}
	r.Disabled = natsimpl.ListDisabledProtections(s.support)
	for _, group := range s.listNames(groupsDir) {
		s.checkGroup(r, group)
	}
	for _, stream := range s.listNames(streamsDir) {
		c := r.ensureCopy(stream)
		d := s.streamDir(stream)
		switch {
		case !s.knowsFormat():
		case d.hasOtherKey():
			r.Skipped = "the encryption key does not open stream " + stream
		default:
			d.checkStream(c, syncsAlways)
		}
	}
	s.compareWithSeal(r)
	for _, c := range r.Copies {
		if r.IsSealed || !c.IsReplicated() {
			c.Gaps, c.Positions = nil, nil
		}
	}
	return r, cmp.Or(ctx.Err(), s.accessErr)
}

func (s *Store) streamDir(name string) blockDir {
	return blockDir{s, streamsDir + "/" + name, server.DEFAULT_GLOBAL_ACCOUNT}
}

func (d blockDir) checkStream(c *Copy, syncsAlways bool) {
	config := d.checkConfig(c)
	c.Replicas = config.Replicas
	if d.isBeingPurged() {
		return
	}
	mark := d.ledger.Marks[c.Name]
	if !mark.Created.Equal(config.Created) {
		mark = Mark{}
	}
	c.lastSeq = mark.LastSeq
	c.burial = d.chooseBurial(config, syncsAlways, mark)
	// A seal says more than a mark. A replicated stream is synced only before a snapshot, so its peers judge what it lacks.
	if d.ledger.isSeal() || c.IsReplicated() {
		mark = Mark{}
	}
	scan := d.scanBlocks(mark)
	c.Damage = append(c.Damage, scan.damage...)
	if len(scan.damage) == 0 {
		d.compareWithMark(c, scan, mark)
		if !d.ledger.isSeal() && c.mayLoseValuesInBatch() {
			d.checkBatches(c, scan)
		}
	}
	if syncsAlways && scan.lastSeq > c.snapshot.Last {
		c.truncatedBlock = scan.findCompressed(c.snapshot.Last)
	}
	// Without a mark, the server may have crashed while it fetched the messages of its snapshot.
	scan.addGapBefore(max(scan.lastSeq, min(c.lastSeq, c.snapshot.Last)) + 1)
	if scan.lastSeq < c.snapshot.Last {
		c.Unfetched = Range{scan.lastSeq + 1, c.snapshot.Last}
	} else {
		c.deleted = nil // The report lives as long as its server.
	}
	for _, gap := range scan.gaps {
		gap.First = max(gap.First, c.snapshot.First, config.FirstSeq)
		if syncsAlways {
			gap.Last = min(gap.Last, c.snapshot.Last)
		}
		if gap.First <= gap.Last {
			c.Gaps = append(c.Gaps, gap)
		}
	}
	c.Positions = map[string]uint64{}
	for _, consumer := range d.listNames(d.dir + "/obs") {
		position, err := d.readPosition(consumer)
		if err != nil {
			d.reportUnreadable(c, d.dir+"/obs/"+consumer+"/"+consumerStateName, err)
		}
		if position > 0 {
			c.Positions[consumer] = position
		}
	}
}

// compareWithMark checks intact blocks that have no record of the marked sequence number. That alone proves nothing, because
// compaction drops the records of deleted messages. But it never touches the last block, so the end of the blocks only advances.
func (d blockDir) compareWithMark(c *Copy, scan blockScan, mark Mark) {
	if scan.lastSeq >= mark.LastSeq || mark.IsLazy {
		return
	}
	shortfall := Damage{d.dir + "/msgs", fmt.Sprintf("ends at sequence %d instead of %d", scan.lastSeq, mark.LastSeq)}
	switch {
	case !mark.covers(scan.end):
		c.lacksLastSeq = true
	case mark.End == (Position{}) && !scan.endsWithMessages: // An earlier release has written the mark.
		c.lacksLastSeq = true
		c.Doubts = append(c.Doubts, shortfall)
	default:
		c.Damage = append(c.Damage, shortfall)
	}
}

// checkConfig returns the configuration of a stream, or the zero value if it cannot be trusted.
func (d blockDir) checkConfig(c *Copy) server.FileStreamInfo {
	config, err := d.readConfig()
	if err == nil && d.isConfigIntact() {
		return config
	}
	// A crash can come between the writes of the configuration and its checksum. A cluster then has it in its metadata.
	isInterruptedUpdate := err == nil && d.exists(groupsDir)
	isInterruptedCreation := !d.exists(d.checksumFile()) && !d.hasMessages()
	if !isInterruptedUpdate && !isInterruptedCreation {
		d.reportUnreadable(c, d.configFile(), cmp.Or(err, errChecksum))
	}
	return server.FileStreamInfo{}
}

// hasMessages reports whether the blocks hold more than the tombstone that sets the first sequence number.
func (d blockDir) hasMessages() bool {
	for _, index := range d.listBlocks() {
		if info, err := os.Stat(d.resolve(d.blockFile(index))); err != nil || info.Size() > minRecordSize {
			return true
		}
	}
	return false
}

func (d blockDir) checksumFile() string { return d.dir + "/" + server.JetStreamMetaFileSum }

// configFile returns the file with the configuration. That is the staged one if a crash has come between the write of its
// checksum and its rename.
func (d blockDir) configFile() string {
	file := d.dir + "/" + server.JetStreamMetaFile
	if d.exists(file+stagedSuffix) && d.matchesChecksum(file+stagedSuffix) {
		return file + stagedSuffix
	}
	return file
}

func (d blockDir) readConfig() (config server.FileStreamInfo, _ error) {
	text, err := d.readDecrypted(d.dir, path.Base(d.configFile()), d.name())
	if err != nil {
		return config, err
	}
	if json.Unmarshal(text, &config) != nil || config.Name != d.name() {
		return server.FileStreamInfo{}, errors.New("it is not the configuration of this stream")
	}
	return config, nil
}

// sumConfig returns what the checksum file should contain for a configuration.
func (d blockDir) sumConfig(file string) string {
	stored, _ := d.readFile(file) // readConfig reports the error.
	return formatChecksum(d.name(), stored)
}

func formatChecksum(owner string, config []byte) string {
	return hex.EncodeToString(binary.LittleEndian.AppendUint64(nil, newHasher(owner).sumParts(config)))
}

func (d blockDir) isConfigIntact() bool { return d.matchesChecksum(d.configFile()) }

func (d blockDir) matchesChecksum(file string) bool {
	stored, _ := d.readFile(file) // readConfig reports the error.
	return d.hasChecksumOf(stored)
}

func (d blockDir) hasChecksumOf(config []byte) bool {
	sum, err := d.readFile(d.checksumFile())
	d.recordAccessError(err)
	return string(sum) == formatChecksum(d.name(), config)
}
