package protocol

import (
	"slices"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// This file merges the Regions' logs in causal order, since they share no clock: a decision (one
// command's events) triggered by a message is checked after the decision that sent the message. Any
// such order is a possible execution, so it must satisfy the invariants.

// keyAudit holds one key's checker and its per-Region queues of unchecked decisions (the events of
// one command each).
type keyAudit struct {
	ref     keyengine.Ref
	creator string // the Region that created the key; empty until a record shows it
	checker Checker
	queues  []*queue
}

// queue holds one Region's unchecked decisions (the events of one command each) for a key, in log
// order.
type queue struct {
	region    string
	decisions []decision
}

// A decision holds the events that one command produced for one key in one Region.
type decision struct {
	serial    uint64 // order in which the Auditor read the command
	seq       uint64
	operation string
	events    []family.Event
	restored  bool // the Region started a new life
	peers     []string
	alone     bool
}

func (a *Auditor) auditFor(id familyID) *keyAudit {
	k := a.families[id]
	if k == nil {
		k = &keyAudit{ref: id.ref}
		a.families[id] = k
		for _, r := range a.regions {
			if r.truncated {
				k.checker.member(r.name).logGap = true
			}
		}
	}
	return k
}

func (k *keyAudit) queue(region string) *queue {
	for _, q := range k.queues {
		if q.region == region {
			return q
		}
	}
	q := &queue{region: region}
	k.queues = append(k.queues, q)
	return q
}

// decisionFor returns the Region's queued decision for the same command as d, appending d if there is
// none.
func (k *keyAudit) decisionFor(region string, d decision) *decision {
	q := k.queue(region)
	if n := len(q.decisions); n == 0 || q.decisions[n-1].serial != d.serial {
		q.decisions = append(q.decisions, d)
	}
	return &q.decisions[len(q.decisions)-1]
}

// advance checks each of a key's queued decisions (one command's events) once the decision in
// another Region that caused it has been checked.
func (a *Auditor) advance(k *keyAudit) {
	delete(a.waiting, k)
	for again := true; again; {
		again = false
		for _, q := range k.queues {
			n := 0
			for n < len(q.decisions) && a.waitsFor(k, &q.decisions[n]) == "" {
				a.check(k, q.region, &q.decisions[n])
				n++
			}
			q.decisions = slices.Delete(q.decisions, 0, n)
			again = again || n > 0
		}
	}
	if slices.ContainsFunc(k.queues, func(q *queue) bool { return len(q.decisions) > 0 }) {
		a.waiting[k] = true
	}
}

// waitsFor returns the Region whose log must be processed before d, one command's events, can be
// checked, or "" if d is ready. If a message triggered d, it waits until the sender's log has been
// read to the end since d was read, and until the decision that sent the message has left the
// sender's queue.
func (a *Auditor) waitsFor(k *keyAudit, d *decision) string {
	for _, e := range d.events {
		by := k.checker.unseenSender(e)
		if r := a.regions[by]; by != "" && (r == nil || r.completePassStart < d.serial || k.queue(by).hasCause(e)) {
			return by
		}
	}
	return ""
}

// hasCause reports whether the queue holds the command that produced a received key record or
// status report, or a restore that may have erased that command from the log.
func (q *queue) hasCause(received family.Event) bool {
	causes := func(e family.Event) bool {
		if s, ok := received.(family.StatusReceived); ok {
			is, ok := e.(family.StatusAdvanced)
			return ok && is.SV == s.Status.SV
		}
		r, ok := family.WrittenRecord(e)
		return ok && r.Version == accepted(received).Version
	}
	mayCause := func(d decision) bool { return d.restored || slices.ContainsFunc(d.events, causes) }
	return slices.ContainsFunc(q.decisions, mayCause)
}

func (a *Auditor) check(k *keyAudit, region string, d *decision) {
	a.checked++
	if d.restored {
		k.checker.Restored(region, nil, d.peers, d.alone)
	}
	for _, f := range k.checker.Decided(region, d.operation, d.events) {
		f.Seq, f.Key = d.seq, k.ref.String()
		a.addFinding(f)
	}
}

// Conclude returns a final report. It first checks the commands that are still waiting for another
// Region's unreadable log, treating that log as truncated. Report.Open is the number of such
// commands.
func (a *Auditor) Conclude() Report {
	open := a.Report().Open
	for len(a.waiting) > 0 {
		for k := range a.waiting {
			for _, q := range k.queues {
				if len(q.decisions) == 0 {
					continue
				}
				if by := a.waitsFor(k, &q.decisions[0]); by != "" {
					k.checker.member(by).logGap = true
				}
			}
			a.advance(k)
		}
	}
	report := a.Report()
	report.Open = open
	return report
}
