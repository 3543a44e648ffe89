package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/simulator"
	"github.com/meridian-kms/meridian/cluster/judge/history"
)

// An accountLine is one thing that happened in a run.
type accountLine struct {
	at                time.Duration // since the recording began
	kind, place, text string
	key               string // empty for a line that no key filter omits
	rank              int    // orders the lines of one millisecond, which is the precision of events
}

// The ranks of lines, in the order of cause and effect.
const (
	rankFault = iota
	rankRequest
	rankNode
	rankSend
	rankEvent
	rankResponse
)

// noKey is the key of a line that every key filter omits.
const noKey = "-"

// writeAccount writes the faults, elections, log lines, replication messages, events and requests of a run in
// order of time.
func (w *world) writeAccount(out io.Writer, report *chaos.Report, filter simulator.Filter) error {
	recorded, err := w.recordedLines()
	if err != nil {
		return err
	}
	lines := slices.Concat(recorded, w.logLines(), w.messageLines(), w.eventLines())
	slices.SortStableFunc(lines, func(a, b accountLine) int {
		return cmp.Or(cmp.Compare(a.at.Milliseconds(), b.at.Milliseconds()), a.rank-b.rank)
	})
	key := filter.Key[strings.LastIndex(filter.Key, "/")+1:] // of an ARN, which names only one Region
	for _, l := range lines {
		at := l.at.Truncate(time.Millisecond) - time.Duration(report.LoadBegin).Truncate(time.Millisecond)
		early := filter.From > 0 && at < filter.From
		late := filter.To > 0 && at > filter.To
		otherKey := l.key != "" && !strings.Contains(l.key, key)
		if early || late || otherKey {
			continue
		}
		if _, err := fmt.Fprintf(out, "%8.3f %-11s %-16s %s\n", at.Seconds(), l.kind, l.place, l.text); err != nil {
			return err
		}
	}
	return nil
}

var electionText = regexp.MustCompile(`raft: [^"]*([Ee]lection|entering|vote|stepping down)|leading`)

func (w *world) logLines() (lines []accountLine) {
	for _, l := range w.log.lines {
		line := accountLine{at: l.at.Sub(w.began), kind: "log", place: l.node, text: l.text, rank: rankNode}
		if electionText.MatchString(l.text) {
			line.kind = "election"
		}
		lines = append(lines, line)
	}
	return lines
}

// messageLines returns a line for the sending of each replication message, and one for its result.
func (w *world) messageLines() (lines []accountLine) {
	for _, m := range w.log.sent {
		what := fmt.Sprintf("%s of %s to %s", m.name, m.key, m.to)
		sent := accountLine{kind: "replication", place: m.node, key: m.key, text: "sends " + what, rank: rankSend}
		sent.at = m.ended.Add(-m.took).Sub(w.began)
		result := sent
		result.at = m.ended.Sub(w.began)
		result.text = m.result + ": " + what
		result.rank = rankResponse
		lines = append(lines, sent, result)
	}
	return lines
}

func (w *world) eventLines() (lines []accountLine) {
	for _, e := range w.events {
		line := accountLine{at: w.timeOf(e).Sub(w.began), kind: "event", place: e.Region, rank: rankEvent}
		line.key = cmp.Or(e.Key, noKey)
		line.text = strings.TrimSpace(fmt.Sprint(e.Seq, " ", e.Key)) + ": " + e.Text
		if e.From != nil {
			line.text += fmt.Sprintf(" (%s from %s)", e.From.Message, e.From.Region)
		}
		lines = append(lines, line)
	}
	return lines
}

// An applyTime is a millisecond in which a node of a Region applied log records.
type applyTime struct {
	region string
	millis int64
}

// timeOf returns the time of an event. Region time is rounded, so it can be a millisecond behind, which would
// put an event before its cause.
func (w *world) timeOf(e event) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	millis := e.at.UnixMilli()
	if !w.applied[applyTime{e.Region, millis}] && w.applied[applyTime{e.Region, millis + 1}] {
		return e.at.Add(time.Millisecond)
	}
	return e.at
}

// recordedLines returns the faults, requests and responses of the recording.
func (w *world) recordedLines() (lines []accountLine, err error) {
	file, err := os.Open(filepath.Join(w.dir, simulator.RecordingFile))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	h, err := history.Read(file)
	if err != nil {
		return nil, err
	}
	for _, m := range h.Marks {
		lines = append(lines, accountLine{at: time.Duration(m.At), kind: "fault", text: m.Text, rank: rankFault})
	}
	for _, e := range slices.Concat(h.Entries, h.Injected) {
		named := cmp.Or(e.Ask.Alias, e.Ask.Key, e.Answer.Key)
		request := accountLine{at: time.Duration(e.Start), kind: "request", place: e.Region, rank: rankRequest}
		request.key = cmp.Or(e.Ask.Key, e.Answer.Key, e.Ask.Target, noKey)
		request.text = strings.TrimSpace(fmt.Sprint(e.Client, " ", e.Operation, " ", named))
		response := accountLine{at: time.Duration(e.End), kind: "response", key: request.key, rank: rankResponse}
		response.place = cmp.Or(e.Node, e.Region)
		response.text = fmt.Sprint(request.text, ": ", cmp.Or(e.Code, string(e.Outcome)))
		lines = append(lines, request, response)
	}
	return lines, nil
}
