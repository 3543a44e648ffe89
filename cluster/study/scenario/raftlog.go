package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// raftBackend is a backend that supports [world.RaftLogs].
type raftBackend interface {
	// RaftTail returns the last entries of a node's log up to the index end, or logEnd.
	RaftTail(ctx context.Context, node string, end uint64) (adminapi.RaftTail, error)
}

// logEnd selects the newest entries of a log.
const logEnd = 0

// logPollInterval is how often a waiting scenario reads the logs that it checks, and for how long it waits for a node.
const logPollInterval = 500 * time.Millisecond

// regionLog is what a run has seen of a Region's Raft log. A node reports only a few entries at a time, and other
// clients keep appending. But a committed entry is the same on every node, so it needs to be seen only once.
type regionLog struct {
	start     uint64                        // the commit index before the first step
	committed map[uint64]adminapi.RaftEntry // by index
}

func (l *regionLog) remember(tail adminapi.RaftTail) {
	for _, e := range tail.Entries {
		if e.Index <= tail.Commit && e.Term != 0 {
			l.committed[e.Index] = e
		}
	}
}

// entry returns the entry at an index of the node that reported tail, if it is known.
func (l *regionLog) entry(tail adminapi.RaftTail, index uint64) (adminapi.RaftEntry, bool) {
	i := slices.IndexFunc(tail.Entries, func(e adminapi.RaftEntry) bool { return e.Index == index })
	if i >= 0 {
		return tail.Entries[i], true
	}
	e, seen := l.committed[index]
	return e, seen && index <= tail.Commit // beyond its commit index, the node may have a conflicting entry
}

// How far an operation has come in one node's log, as a condition spells it.
const (
	stageAbsent      = "no"
	stageUncommitted = "uncommitted"
	stageApplied     = "applied"
)

// On how many nodes of a Region a logCondition must hold.
const (
	onAllNodes = ""
	onOneNode  = "on one node"
	onMajority = "on a majority"
)

const logConditionForm = "PLACE has no|uncommitted|applied OPERATION [on one node|on a majority]"

// logCondition tests the newest entry with an operation in the Raft logs of a node or Region. It ignores the entries
// that were committed before the run, so that an earlier run cannot satisfy it.
type logCondition struct{ place, stage, operation, quantity string }

// parseLogCondition parses logConditionForm. words has at least four elements.
func (p *parser) parseLogCondition(words []string) (condition, error) {
	c := logCondition{place: words[0], stage: words[2], operation: words[3], quantity: strings.Join(words[4:], " ")}
	validStage := slices.Contains([]string{stageAbsent, stageUncommitted, stageApplied}, c.stage)
	validQuantity := slices.Contains([]string{onAllNodes, onOneNode, onMajority}, c.quantity)
	if !validStage || !validQuantity {
		return nil, errors.New("usage: " + logConditionForm)
	}
	if c.quantity != onAllNodes && strings.Contains(c.place, "/") {
		return nil, fmt.Errorf("%s is a node: name its Region, or remove `%s`", asWritten(c.place), c.quantity)
	}
	operations := []string{keyengine.ReceiveRecord{}.Operation(), keyengine.ReceiveStatus{}.Operation()}
	for op := range kmsapi.Operations() {
		operations = append(operations, op.Name)
	}
	if !slices.Contains(operations, c.operation) {
		return nil, language.Unknown("operation", c.operation, operations)
	}
	p.s.logConditions = append(p.s.logConditions, c)
	return c, p.checkPlace(c.place)
}

func (c logCondition) holds(ctx context.Context, r *runner) (bool, string, error) {
	region, _, isNode := strings.Cut(c.place, "/")
	nodes := r.backend.Nodes(region)
	if isNode {
		nodes = []string{r.expand(c.place)}
	}
	var matching, unknown int
	var got []string
	for _, node := range nodes {
		stage, err := c.stageOn(ctx, r, node, r.logs[region])
		if err != nil {
			unknown++
			got = append(got, fmt.Sprintf("%s: %v", node, err))
			continue
		}
		if stage == c.stage {
			matching++
		}
		got = append(got, fmt.Sprintf("%s has %s %s", node, stage, c.operation))
	}

	ok := matching == len(nodes)
	switch c.quantity {
	case onOneNode:
		ok = matching == 1 && unknown == 0
	case onMajority:
		ok = matching > len(nodes)/2
	}
	return ok, strings.Join(got, "; "), ctx.Err()
}

// stageOn returns the stage of the operation's newest entry since the run's start in a node's log.
func (c logCondition) stageOn(ctx context.Context, r *runner, node string, log *regionLog) (string, error) {
	backend := r.backend.(raftBackend) // markLogStart has checked the type
	tail, err := backend.RaftTail(ctx, node, logEnd)
	if err != nil {
		return "", err
	}
	log.remember(tail)

	last := tail.Snapshot
	if n := len(tail.Entries); n > 0 {
		last = tail.Entries[n-1].Index
	}
	for index := last; index > log.start; index-- {
		if _, seen := log.entry(tail, index); !seen { // other clients have pushed it out of the tail
			older, err := backend.RaftTail(ctx, node, index)
			if err != nil {
				return "", err
			}
			log.remember(older)
		}
		e, known := log.entry(tail, index)
		switch {
		case !known:
			return "", fmt.Errorf("no %s after entry %d, and older entries cannot be checked", c.operation, index)
		case e.Term == 0:
			return "", fmt.Errorf("entry %d is corrupt", e.Index)
		case !slices.Contains(e.Operations, c.operation):
		case e.Index > tail.Commit:
			return stageUncommitted, nil
		case e.Index > tail.Applied || e.Rejected:
			return "committed but not applied", nil
		default:
			return stageApplied, nil
		}
	}
	return stageAbsent, nil
}

// markLogStart records the commit index of each Region whose logs the scenario checks.
func (r *runner) markLogStart(ctx context.Context) error {
	r.logs = map[string]*regionLog{}
	for _, c := range r.scenario.logConditions {
		region, _, _ := strings.Cut(c.place, "/")
		if _, marked := r.logs[region]; marked {
			continue
		}
		backend, ok := r.backend.(raftBackend)
		if !ok {
			return fmt.Errorf("%w %s", world.ErrUnsupported, world.RaftLogs)
		}
		tail, err := backend.RaftTail(ctx, region+"/leader", logEnd)
		if err != nil {
			return fmt.Errorf("read the Raft log of %s: %w", region, err)
		}
		r.logs[region] = &regionLog{start: tail.Commit, committed: map[uint64]adminapi.RaftEntry{}}
	}
	return nil
}

// followLogs remembers the newly committed entries, at most once in logPollInterval.
func (r *runner) followLogs(ctx context.Context) {
	if r.backend.Now()-r.logsRead < logPollInterval {
		return
	}
	for region, log := range r.logs {
		for _, node := range r.backend.Nodes(region) {
			ctx, cancel := context.WithTimeout(ctx, logPollInterval)
			tail, err := r.backend.(raftBackend).RaftTail(ctx, node, logEnd)
			cancel()
			if err == nil { // a condition reports the entries that it lacks
				log.remember(tail)
			}
		}
	}
	r.logsRead = r.backend.Now()
}

// catchesUncommittedEntry reports whether the scenario expects an entry to stay uncommitted. Its request must then
// reach a leader in the moment before that leader steps down, which commands in a shell are too slow for.
func (s *Scenario) catchesUncommittedEntry() bool {
	return slices.ContainsFunc(s.logConditions, func(c logCondition) bool { return c.stage == stageUncommitted })
}

// racesLeader reports whether only timing can keep the scenario from catching its uncommitted entry. A leader that is
// cut off can append one only if a one-way partition has let the followers' read leases expire.
func (s *Scenario) racesLeader() bool {
	expiresLeases := slices.ContainsFunc(flatten(s.steps), func(st step) bool {
		a, isFault := st.action.(*faultAction)
		return isFault && a.fault.Kind == world.Partition && a.fault.OneWay
	})
	return expiresLeases && s.catchesUncommittedEntry()
}
