package recording

import (
	"fmt"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// This file copies a cluster's history of faults into a recording, as marks.

// slack widens each mark. A recording's times are strictly increasing, so under a virtual clock they
// run a little ahead of the wall clock that the faults have.
const slack = int64(100 * time.Microsecond)

// A FaultMarker marks the faults and operator actions that overlap one recording. It is not safe for
// concurrent use.
type FaultMarker struct {
	log     *faultlog.Log
	rec     *history.Recorder
	marked  map[uint64]progress // by the sequence number of the fault log's entry
	checked int64               // when the history was last read
	start   int64               // from when faults are marked; negative after Backdate
}

// progress is how much of one fault has been marked.
type progress int

const (
	unmarked progress = iota
	beginMarked
	endMarked
)

// NewFaultMarker returns a FaultMarker that copies from log to rec.
func NewFaultMarker(log *faultlog.Log, rec *history.Recorder) *FaultMarker {
	return &FaultMarker{log: log, rec: rec, marked: map[uint64]progress{}}
}

// Backdate makes f also mark the faults between t and the start of the recording. Call it before Write.
func (f *FaultMarker) Backdate(t time.Time) {
	f.start = min(0, f.rec.Time(t))
	f.checked = f.start
}

// Write copies news from the cluster's log of injected faults to a recording of requests, which consistency
// checkers read. It adds a mark (an annotation) for each fault that has begun or ended since the last call. If
// part of the fault log is missing, it marks a gap, in which anything may have happened.
func (f *FaultMarker) Write() {
	lastCheck := f.checked // times are relative to the start of the recording
	f.checked = f.rec.Now()
	h, err := f.log.Read()
	if err != nil {
		f.markGap(fmt.Sprintf("the history of faults cannot be read: %v", err), lastCheck, f.rec.Now())
		return
	}
	// The log may lack entries that ended up to CompleteAfter. That matters if it is later than the last read.
	if !h.CompleteAfter.IsZero() && f.rec.Time(h.CompleteAfter) > lastCheck {
		f.markGap("the history of faults is incomplete", lastCheck, f.rec.Time(h.CompleteAfter))
	}
	for i := range h.Entries {
		e := &h.Entries[i]
		endedBeforeRecording := !e.Active() && f.rec.Time(e.End) < f.start
		hasLastingEffects := outlasts(e.Kind) // such as a restore from backup or the forced promotion of a replica
		if endedBeforeRecording && !hasLastingEffects {
			continue
		}
		if f.marked[e.Seq] == unmarked {
			f.rec.AddMark(f.beginning(e))
			f.marked[e.Seq] = beginMarked
		}
		if f.marked[e.Seq] == beginMarked && !e.Active() {
			// Mark the end a little late, because the recording's clock may run slightly ahead of the fault log's.
			at := max(f.start, f.rec.Time(e.End)+slack)
			f.rec.AddMark(history.Mark{Text: "ended: " + e.Text, At: at, Ends: e.Seq, Failed: e.Error != ""})
			f.marked[e.Seq] = endMarked
		}
	}
}

// outlasts reports whether an action can affect a recording that begins after it. A Region that was
// taken over can still return, and one that was restored may still be recovering its keys.
func outlasts(kind fault.Kind) bool {
	switch kind {
	case faultlog.Fence, faultlog.ForcePromote, faultlog.Restore, faultlog.Recover:
		return true
	}
	return false
}

func (f *FaultMarker) markGap(text string, from, until int64) {
	f.rec.AddMark(history.Mark{Text: text, Kind: history.KindBypass, At: from, Until: until})
}

func (f *FaultMarker) beginning(e *faultlog.Entry) history.Mark {
	m := history.Mark{
		Text:    "begun: " + e.Text,
		At:      max(f.start, f.rec.Time(e.Begin)),
		Kind:    string(e.Kind),
		ID:      e.Seq,
		Key:     e.Key,
		Aliases: e.Aliases,
		Subject: history.Subject{A: e.A, B: e.B, OneWay: e.OneWay, Delay: e.Latency + e.Jitter},
	}
	if e.Request != nil {
		m.Subject.Effect = string(e.Request.Effect)
	}
	if len(e.Regions) == 1 {
		m.Place = e.Regions[0]
	}
	if e.Kind == faultlog.Clock {
		m.By = e.Span
	}
	return m
}
