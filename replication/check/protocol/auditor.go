package protocol

import (
	"fmt"
	"slices"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
)

// maxFindings caps the stored invariant violations. Later ones are only counted.
const maxFindings = 100

// An Auditor checks the event logs of all Regions against the protocol invariants. Create one with
// [New].
type Auditor struct {
	regions  map[string]*region
	families map[familyID]*keyAudit
	waiting  map[*keyAudit]bool // keys with decisions that await another Region's log
	serial   uint64             // number of commands read, across all Regions
	findings []Finding
	more     int
	events   uint64
	checked  uint64
}

// New returns an Auditor that has not read any log records.
func New() *Auditor {
	return &Auditor{
		regions:  map[string]*region{},
		families: map[familyID]*keyAudit{},
		waiting:  map[*keyAudit]bool{},
	}
}

// A Report summarizes an Auditor's progress and the invariant violations that it found.
type Report struct {
	OK       bool              `json:"ok"` // no violations were found
	Seqs     map[string]uint64 `json:"seqs"`
	Events   uint64            `json:"events"`
	Keys     int               `json:"keys"`
	Checked  uint64            `json:"checked"`        // number of commands checked, counted per key
	Open     int               `json:"open"`           // number of commands awaiting another Region's log
	Findings []Finding         `json:"findings"`       // the first 100 violations
	More     int               `json:"more,omitempty"` // number of violations omitted from Findings
}

// region tracks the Auditor's progress through one Region's event log.
type region struct {
	name              string
	seq               uint64
	at                int64
	truncated         bool   // the Region has lost part of its log, as in a restore
	passStart         uint64 // Auditor.serial at the latest StartPass
	completePassStart uint64 // Auditor.serial at the start of the last complete read

	creators map[keyengine.Ref]string // familyID.creator of the Region's keys that have one
}

func (a *Auditor) region(name string) *region {
	r := a.regions[name]
	if r == nil {
		r = &region{name: name, creators: map[keyengine.Ref]string{}}
		a.regions[name] = r
	}
	return r
}

// Next returns the sequence number of the next log record to read from the named Region.
func (a *Auditor) Next(name string) uint64 { return a.region(name).seq + 1 }

// StartPass marks the start of a pass over the named Region's log. Call EndPass when the pass reaches the
// end of the log.
func (a *Auditor) StartPass(name string) { a.region(name).passStart = a.serial }

// EndPass records that the Region's log has been read at least to where it ended at StartPass, and checks
// the other Regions' events that were waiting for that log.
func (a *Auditor) EndPass(name string) {
	r := a.region(name)
	r.completePassStart = r.passStart
	for k := range a.waiting {
		a.advance(k)
	}
}

// Restart discards all state except the findings. Call it when a Region starts a new life, since log records
// already read may no longer exist, and then reread every log from the start.
func (a *Auditor) Restart() {
	findings := a.findings
	*a = *New()
	a.findings = findings
}

// AddRecord decodes and checks the next record of the named Region's event log. If decoding fails,
// it returns an error and leaves the Auditor unchanged.
func (a *Auditor) AddRecord(name string, seq uint64, stored []byte) error {
	record, err := codec.DecodeRecord(stored)
	if err != nil {
		return fmt.Errorf("%s, seq %d: %w", name, seq, err)
	}
	events := make([]keyengine.Event, len(record.Events))
	for i, e := range record.Events {
		if events[i], err = codec.Decode(e); err != nil {
			return fmt.Errorf("%s, seq %d.%d: %w", name, seq, i, err)
		}
	}
	r := a.region(name)
	a.checkOrder(r, seq, record)
	for _, c := range record.Commands {
		n := min(c.Events, len(events))
		a.command(r, c.Operation, events[:n])
		events = events[n:]
	}
	a.command(r, "", events) // events not attributed to a command; normally none
	return nil
}

// checkOrder checks that a log record follows its predecessor without a sequence gap or a decrease
// in time.
func (a *Auditor) checkOrder(r *region, seq uint64, record *eventlog.Record) {
	if seq != r.seq+1 {
		a.addFinding(Finding{SeqDense, r.name, seq, "", fmt.Sprintf("gap in the log: seq %d follows %d", seq, r.seq)})
	}
	if record.At < r.at {
		text := fmt.Sprintf("Region time goes from %d back to %d", r.at, record.At)
		a.addFinding(Finding{TimeMonotone, r.name, seq, "", text})
	}
	r.seq, r.at = seq, max(r.at, record.At)
}

// command audits the events that one command wrote to the log of Region r. It groups them by multi-Region key
// into decisions, and appends each to the key's queue for that Region. A decision that received a message must
// wait there until the sender's log has been read. command then checks the decisions that are ready.
func (a *Auditor) command(r *region, operation string, events []keyengine.Event) {
	a.serial++ // numbers the commands of all Regions in the order in which they are read
	a.events += uint64(len(events))
	d := decision{serial: a.serial, seq: r.seq, operation: operation}
	var touched []*keyAudit
	for _, e := range events {
		switch e := e.(type) {
		case keyengine.FamilyEvent: // an event of the replication protocol, for one key
			k := a.auditFor(a.familyOf(r, e))
			if !slices.Contains(touched, k) {
				touched = append(touched, k)
			}
			queued := k.decisionFor(r.name, d)
			queued.events = append(queued.events, e.Event)
		case keyengine.LifeBegun: // the Region lost part of its log, as in a restore, which affects every key
			r.truncated = true
			for _, k := range a.families {
				touched = append(touched, k)
				queued := k.decisionFor(r.name, d)
				queued.restored = true
				queued.peers = e.Peers // the Regions that must respond before the key is usable again
				queued.alone = e.Alone // suspend the key even if all its other Regions were declared lost
			}
		case keyengine.PolicyPut, keyengine.TagsChanged, keyengine.DescriptionUpdated, keyengine.GrantCreated,
			keyengine.AliasCreated, keyengine.AliasUpdated, keyengine.AliasDeleted:
			if isMessage(operation) { // these properties are per Region, so replication must never change them
				text := fmt.Sprintf("%T by %s", e, operation)
				a.addFinding(Finding{IndependentStaysLocal, r.name, r.seq, codec.KeyOf(e), text})
			}
		}
	}
	for _, k := range touched {
		a.advance(k)
	}
}

func (a *Auditor) addFinding(f Finding) {
	switch {
	case slices.Contains(a.findings, f): // duplicate from rereading the logs after Restart
	case len(a.findings) == maxFindings:
		a.more++
	default:
		a.findings = append(a.findings, f)
	}
}

// Report returns the Auditor's progress and the violations found so far.
func (a *Auditor) Report() Report {
	report := Report{
		OK: len(a.findings) == 0, Seqs: map[string]uint64{}, Events: a.events, Keys: len(a.families),
		Checked: a.checked, Findings: append([]Finding{}, a.findings...), More: a.more,
	}
	for name, r := range a.regions {
		report.Seqs[name] = r.seq
	}
	for k := range a.waiting {
		for _, q := range k.queues {
			report.Open += len(q.decisions)
		}
	}
	return report
}
