package filestore

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/catga/catga-go/embedded/internal/durable"
)

// WasRemoved reports whether the only damage of c is that whole streams or consumers are gone, as when an operator moves
// their directories away.
func (s *Store) WasRemoved(c *Copy) bool {
	defer s.dropBuffers()
	return !slices.ContainsFunc(c.Damage, func(d Damage) bool { return s.exists(findUnit(d.File)) })
}

// findUnit returns the directory of the consumer, or else of the stream or Raft group, that has a file.
func findUnit(file string) string {
	parts := strings.Split(file, "/")
	switch {
	case len(parts) > 5 && parts[3] == "obs":
		return path.Join(parts[:5]...)
	case len(parts) >= 3:
		return path.Join(parts[:3]...)
	}
	return "."
}

// Salvage makes a damaged copy usable, and keeps the original of each file that it changes. A stream keeps all its intact
// records. A consumer or Raft group with damage is removed, and so is a stream whose configuration is unreadable.
func (s *Store) Salvage(incident string, c *Copy) error {
	defer s.dropBuffers()
	v := salvage{s.streamDir(c.Name), s.IncidentDir(incident)}
	if err := v.completeBatch(c); err != nil {
		return err
	}
	if c.hasBrokenBatch { // nats-server would copy a part of it.
		if err := v.moveAside(v.dir + "/" + batchesName); err != nil {
			return err
		}
	}

	hasStreamDamage := false
	for _, d := range c.Damage {
		var err error
		switch unit := findUnit(d.File); {
		case unit == ".":
		case unit != v.dir:
			err = v.moveAside(unit)
		case path.Ext(d.File) == ".db": // nats-server rebuilds its timers from the messages.
			err = v.moveAside(d.File)
		default:
			hasStreamDamage = true
		}
		if err != nil {
			return err
		}
	}
	if !hasStreamDamage {
		return nil
	}
	return v.salvageStream(c.lastSeq)
}

type salvage struct {
	blockDir
	aside string
}

func (v salvage) salvageStream(lastSeq uint64) error {
	if !v.exists(v.dir) {
		return nil
	}
	if !v.knowsFormat() { // The recovery of nats-server decides what remains.
		return os.CopyFS(filepath.Join(v.aside, v.dir), os.DirFS(v.resolve(v.dir)))
	}
	config, err := v.readConfig()
	if err != nil {
		return v.moveAside(v.dir)
	}
	if !v.isConfigIntact() {
		if err := v.replaceFile(v.checksumFile(), []byte(v.sumConfig(v.configFile()))); err != nil {
			return err
		}
	}
	lastIndex := v.readIndex()
	if err := v.moveAside(v.indexFile()); err != nil {
		return err
	}
	var kept uint64
	for _, index := range v.listBlocks() {
		last, lostTail, err := v.salvageBlock(index)
		if err != nil {
			return err
		}
		kept = max(kept, last)
		if lostTail {
			lastSeq = max(lastSeq, kept+1)
		}
	}
	if rules := newBurialRules(config); rules.limit > 0 {
		rules.mayLackWrites = true
		if err := v.buryOverwritten(lastIndex, rules); err != nil {
			return err
		}
	}
	for _, consumer := range v.listNames(v.dir + "/obs") {
		position, _ := v.readPosition(consumer) // The damaged consumers are gone.
		lastSeq = max(lastSeq, position)
	}
	if lastSeq <= kept {
		return nil
	}
	return v.advanceTo(lastSeq) // Sequence numbers are fencing tokens, and consumers would skip those that repeat.
}

// salvageBlock removes the bad records from a block, and returns the highest sequence number of the others.
func (v salvage) salvageBlock(index int) (lastSeq uint64, lostTail bool, _ error) {
	b, err := v.loadBlock(index)
	if err != nil {
		return 0, true, errors.Join(v.moveAside(v.blockFile(index)), v.moveAside(v.keyFile(index)))
	}
	var intact []byte
	for rest := b.records; len(rest) > 0; {
		r, ok := b.parseRecord(rest)
		lostTail = !ok
		if !ok {
			rest = rest[b.findRecord(rest):]
			continue
		}
		intact = append(intact, rest[:r.size]...)
		lastSeq = max(lastSeq, r.seq)
		rest = rest[r.size:]
	}
	if len(intact) == len(b.records) {
		return lastSeq, false, nil
	}
	return lastSeq, lostTail, v.replaceFile(v.blockFile(index), b.encode(intact))
}

func (v salvage) moveAside(file string) error {
	if !v.exists(file) {
		return nil
	}
	return durable.Move(v.resolve(file), filepath.Join(v.aside, file))
}

// replaceFile copies the original instead of moving it, so that a crash cannot leave the stream without the file.
func (v salvage) replaceFile(file string, content []byte) error {
	original, err := v.readFile(file)
	if err == nil {
		kept := filepath.Join(v.aside, file)
		err = errors.Join(os.MkdirAll(filepath.Dir(kept), 0o700), durable.WriteFile(kept, original))
	} else if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil {
		return err
	}
	return durable.WriteFile(v.resolve(file), content)
}
