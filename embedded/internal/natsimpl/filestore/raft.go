package filestore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/natsimpl"
)

// checkGroup checks the directory of a Raft group, and adds it to the copy of its stream.
func (s *Store) checkGroup(r *Report, group string) {
	d := blockDir{s, groupsDir + "/" + group, group}
	config, configErr := d.readGroupConfig()
	name := GroupPrefix + group
	if stream := config.Metadata["stream"]; stream != "" {
		name = stream
	}
	c := r.ensureCopy(name)
	c.Groups = append(c.Groups, group)
	if !s.knowsFormat() || d.hasOtherKey() {
		return
	}
	if configErr != nil {
		s.reportUnreadable(c, d.configFile(), configErr)
	}
	c.Damage = append(c.Damage, d.scanBlocks(Mark{}).damage...)
	if peers, err := s.readFile(d.dir + "/peers.idx"); err == nil && electsItself(peers) {
		s.reportUnreadable(c, d.dir+"/peers.idx", errors.New("it contradicts itself"))
	}
	file, index := d.findSnapshot()
	data, err := d.readSnapshot(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.addDamage(file, s.describeReadError(err))
	}
	if state, err := server.DecodeStreamState(data); err == nil && config.Metadata["type"] == "stream" {
		c.snapshot = Range{state.FirstSeq, state.LastSeq}
		c.deleted = state.Deleted
		c.SnapshotIndex = index
	}
}

// readGroupConfig returns the configuration of a Raft log, which names its stream. It is written once, so a crash can leave it
// missing or empty, but not wrong.
func (d blockDir) readGroupConfig() (server.FileStreamInfo, error) {
	stored, _ := d.readFile(d.configFile())
	sum, _ := d.readFile(d.checksumFile())
	switch {
	case len(stored) == 0:
		return server.FileStreamInfo{}, nil
	case len(sum) > 0 && d.knowsFormat() && !d.isConfigIntact():
		return server.FileStreamInfo{}, errChecksum
	}
	return d.readConfig()
}

// electsItself reports whether a list of several peers, which has no checksum, declares a group of one.
func electsItself(peers []byte) bool {
	return len(peers) >= 8 && binary.LittleEndian.Uint32(peers) < 2 && binary.LittleEndian.Uint32(peers[4:]) > 2
}

// ListVoters returns the IDs of the servers in the metadata group, or nil if they are unknown.
func (s *Store) ListVoters() (ids []string) {
	const headerSize, idSize = 8, 8
	peers, err := s.readFile(groupsDir + "/" + natsimpl.MetaGroup + "/peers.idx")
	if err != nil || !s.knowsFormat() {
		return nil
	}

	for at := headerSize; at+idSize <= len(peers); at += idSize {
		ids = append(ids, string(peers[at:at+idSize]))
	}
	return ids
}

// findSnapshot returns the file of the latest snapshot, which need not exist, and the last entry that it covers.
func (d blockDir) findSnapshot() (file string, index uint64) {
	const format = "snap.%d.%d"
	var lastTerm, lastIndex uint64
	for _, name := range d.listNames(d.dir + "/snapshots") {
		var term, index uint64
		if _, err := fmt.Sscanf(name, format, &term, &index); err != nil || name != fmt.Sprintf(format, term, index) {
			continue
		}
		isLaterInTerm := term == lastTerm && index > lastIndex
		if term > lastTerm || isLaterInTerm {
			lastTerm, lastIndex = term, index
		}
	}
	return d.dir + "/snapshots/" + fmt.Sprintf(format, lastTerm, lastIndex), lastIndex
}

var errChecksum = errors.New("its checksum is wrong")

// readSnapshot returns the state in a snapshot. It follows the term, the index and the list of peers.
func (d blockDir) readSnapshot(file string) ([]byte, error) {
	const peersAt = 20
	b, err := d.readFile(file)
	if err != nil {
		return nil, err
	}
	end := len(b) - checksumSize
	if end < peersAt || newHasher(d.name()).sumParts(b[:end]) != binary.LittleEndian.Uint64(b[end:]) {
		return nil, errChecksum
	}
	return b[min(peersAt+int(binary.LittleEndian.Uint32(b[16:])), end):end], nil
}
