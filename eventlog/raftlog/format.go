package raftlog

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/keyengine/format"
)

// migrateFormat checks the log's on-disk format, rejecting a newer one and upgrading an older one.
// It must run before any other read. It reports whether the log has a format version at all.
func (g *guard) migrateFormat() (hasFormat bool, err error) {
	format, err := g.format()
	switch {
	case err != nil && isNotFound(err):
		return false, nil
	case err != nil:
		return false, err
	case format < Format:
		if err := g.addChecksums(); err != nil {
			return false, fmt.Errorf("migrate Raft log to format %d: %w", Format, err)
		}
	}
	return true, nil
}

// format reads the log's format version, which is stored without a checksum so that every build can
// read it. A newer version yields format.ErrNewer.
func (g *guard) format() (v uint64, err error) {
	err = g.do("read format version", func() (err error) {
		v, err = g.stable.GetUint64(formatKey)
		return err
	})
	if err == nil {
		err = format.Check("the log", v, Format)
	}
	return v, err
}

func (g *guard) setFormat(v uint64) error {
	return g.do("write format version", func() error { return g.stable.SetUint64(formatKey, v) })
}

// addChecksums migrates a format 1 log by adding a checksum to every entry and stable-store value.
// It skips items that already have one, so it can resume after a crash.
func (g *guard) addChecksums() error {
	for _, key := range checksummedKeys() {
		err := g.do("add checksum to "+string(key), func() error {
			value, err := g.stable.Get(key)
			if err != nil && isNotFound(err) {
				return nil
			}
			if _, checksumErr := stripValueChecksum(key, value); err != nil || checksumErr == nil {
				return err
			}
			return g.stable.Set(key, valueWithChecksum(key, value))
		})
		if err != nil {
			return err
		}
	}
	if err := g.addEntryChecksums(); err != nil {
		return err
	}
	return g.setFormat(Format)
}

func (g *guard) addEntryChecksums() error {
	return g.forEachIndex(func(i uint64) error {
		return g.do(fmt.Sprintf("add checksum to entry %d", i), func() error {
			var l raft.Log
			if err := g.logs.GetLog(i, &l); err != nil {
				return err
			}
			if was := l; stripChecksum(i, &was) == nil {
				return nil
			}
			return g.logs.StoreLogs([]*raft.Log{withChecksum(&l)})
		})
	})
}

// checksummedKeys returns the stable-store keys whose values carry a checksum: the server ID and
// Raft's term and vote.
func checksummedKeys() [][]byte {
	return [][]byte{serverKey, []byte("CurrentTerm"), []byte(keyVoteTerm), []byte(keyVoteCandidate)}
}

// verifyValues reads every checksummed stable-store value, so that corruption is detected at
// startup instead of during an election.
func (g *guard) verifyValues() error {
	for _, key := range checksummedKeys() {
		if _, err := g.Get(key); err != nil && !isNotFound(err) {
			return err
		}
	}
	return nil
}

func (g *guard) forEachIndex(f func(index uint64) error) error {
	first, err := g.FirstIndex()
	if err != nil {
		return err
	}
	last, err := g.LastIndex()
	if err != nil {
		return err
	}
	for i := first; i <= last && i > 0; i++ {
		if err := f(i); err != nil {
			return err
		}
	}
	return nil
}
