package region

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Level is a read consistency level.
type Level uint8

// The read consistency levels:
//
//   - Default: any node serves the read after a linearizable read barrier.
//   - Eventual: any node serves the read from possibly stale state.
//   - SessionOnly: like Eventual, but a failed cryptographic operation is retried on fresh state.
//   - Bounded: like SessionOnly, with a limit on staleness.
//   - Strong: the leader serves the read.
//   - Flapping: a random node serves each metadata read as at Eventual. Cryptography uses Default.
const (
	Default Level = iota
	Eventual
	SessionOnly
	Bounded
	Strong
	Flapping
)

// Consistency is a read consistency level and its parameters.
type Consistency struct {
	Level Level
	Age   time.Duration // maximum staleness for Bounded
	Seed  uint64        // seeds the random choice of node for Flapping
}

// ParseConsistency parses an x-meridian-consistency header or a --consistency flag: default,
// eventual, session, bounded=<ms>, strong, flapping or flapping=<seed>.
func ParseConsistency(s string) (Consistency, error) {
	switch s {
	case "", "default":
		return Consistency{Level: Default}, nil
	case "eventual":
		return Consistency{Level: Eventual}, nil
	case "session":
		return Consistency{Level: SessionOnly}, nil
	case "strong":
		return Consistency{Level: Strong}, nil
	case "flapping":
		return Consistency{Level: Flapping}, nil
	}
	if seed, ok := strings.CutPrefix(s, "flapping="); ok {
		if n, err := strconv.ParseUint(seed, 10, 64); err == nil {
			return Consistency{Level: Flapping, Seed: n}, nil
		}
	}
	if ms, ok := strings.CutPrefix(s, "bounded="); ok {
		const maxBits = 31 // about 25 days, so that the Duration cannot overflow
		n, err := strconv.ParseUint(ms, 10, maxBits)
		if err == nil {
			return Consistency{Level: Bounded, Age: time.Duration(n) * time.Millisecond}, nil
		}
	}
	return Consistency{}, fmt.Errorf(
		"invalid consistency level %q: use default, eventual, session, bounded=<ms>, strong or flapping[=<seed>]", s,
	)
}

// Session is a read-your-writes token: the latest log position that a client has observed.
type Session struct {
	Region string
	Life   uint64
	Seq    uint64
}

// ParseSession parses a session token of the form <region>.<life>.<index>.
func ParseSession(s string) (Session, error) {
	parts := strings.Split(s, ".")
	if len(parts) == 3 {
		life, err1 := strconv.ParseUint(parts[1], 10, 64)
		seq, err2 := strconv.ParseUint(parts[2], 10, 64)
		if err1 == nil && err2 == nil {
			return Session{Region: parts[0], Life: life, Seq: seq}, nil
		}
	}
	return Session{}, fmt.Errorf("invalid session token %q: want <region>.<life>.<index>", s)
}

func (s Session) String() string {
	return s.Region + "." + strconv.FormatUint(s.Life, 10) + "." + strconv.FormatUint(s.Seq, 10)
}
