package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/chaos/simulator"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/check/recording"
)

// An accountLine is one thing that happened in a run.
type accountLine struct {
	at                time.Duration // since the recording began
	kind, place, text string
	key               string // empty for a line that no key filter omits
	rank              int    // orders the lines of one millisecond, which is the precision of the trace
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
// order of time. Like the verdicts, it counts time from the beginning of the recording.
func (sim *simulation) writeAccount(out io.Writer, report *chaos.Report, filter simulator.Filter) error {
	recorded, err := sim.recordedLines(report.Attempts)
	if err != nil {
		return err
	}
	lines := slices.Concat(recorded, faultProblemLines(report.Faults),
		sim.logLines(), sim.messageLines(), sim.eventLines())
	lines = append(lines, accountLine{at: time.Duration(report.LoadBegin), kind: "log", text: "the load begins"})
	slices.SortStableFunc(lines, func(a, b accountLine) int {
		return cmp.Or(cmp.Compare(a.at.Milliseconds(), b.at.Milliseconds()), a.rank-b.rank)
	})
	key := filter.Key[strings.LastIndex(filter.Key, "/")+1:] // of an ARN, which names only one Region
	for _, l := range lines {
		at := l.at.Truncate(time.Millisecond)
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

// faultProblemLines explains the faults that failed, or that ended later than planned.
func faultProblemLines(faults []chaos.Applied) (lines []accountLine) {
	for _, a := range faults {
		line := accountLine{at: time.Duration(a.End), kind: "fault", rank: rankFault}
		switch {
		case a.Error != "":
			line.text = "failed: " + a.Text + ": " + a.Error
		case a.OverrunError != "":
			line.text = "late: " + a.Text + ": " + a.OverrunError
		default:
			continue
		}
		line.text = strings.ReplaceAll(line.text, "\n", "; ")
		lines = append(lines, line)
	}
	return lines
}

var electionText = regexp.MustCompile(`raft: [^"]*([Ee]lection|entering|vote|stepping down)|leading|new leader begins`)

// nodeReference matches the IDs and addresses by which Raft refers to nodes.
var nodeReference = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|[\d.]{7,}:\d+`)

// nameNodes replaces the IDs and addresses of nodes with their names.
func (sim *simulation) nameNodes(text string) string {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	return nodeReference.ReplaceAllStringFunc(text, func(ref string) string { return cmp.Or(sim.names[ref], ref) })
}

func (sim *simulation) logLines() (lines []accountLine) {
	for _, l := range sim.log.lines {
		line := accountLine{at: l.at.Sub(sim.began), kind: "log", place: l.node, rank: rankNode}
		line.text = sim.nameNodes(l.text)
		message, _ := strconv.Unquote(strings.TrimPrefix(line.text, "INFO msg=")) // empty if attributes follow it
		if effect, isFault := strings.CutPrefix(message, faultPrefix); isFault {
			line.kind, line.text = "fault", effect
		} else if electionText.MatchString(l.text) {
			line.kind = "election"
		}
		lines = append(lines, line)
	}
	return lines
}

// messageLines returns a line for the sending of each replication message, and one for its result.
func (sim *simulation) messageLines() (lines []accountLine) {
	for _, m := range sim.log.sent {
		what := fmt.Sprintf("%s of %s to %s", m.name, m.key, m.to)
		sent := accountLine{kind: "replication", place: m.node, key: m.key, text: "sends " + what, rank: rankSend}
		sent.at = m.ended.Add(-m.took).Sub(sim.began)
		result := sent
		result.at = m.ended.Sub(sim.began)
		result.text = m.result + ": " + what
		result.rank = rankResponse
		lines = append(lines, sent, result)
	}
	return lines
}

func (sim *simulation) eventLines() (lines []accountLine) {
	for _, e := range sim.events {
		line := accountLine{at: e.at.Sub(sim.began), kind: "event", place: e.Region, rank: rankEvent}
		line.key = cmp.Or(e.Key, noKey)
		line.text = strings.TrimSpace(fmt.Sprint(e.Seq, " ", e.Key)) + ": " + e.Text
		if e.From != nil {
			line.text += fmt.Sprintf(" (%s from %s)", e.From.Message, e.From.Region)
		}
		lines = append(lines, line)
	}
	return lines
}

func (sim *simulation) readRecording() (*history.History, error) {
	file, err := os.Open(filepath.Join(sim.dir, simulator.RecordingFile))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return history.Read(file)
}

// recordedLines returns the faults, requests and responses of the recording, and the attempts of the requests.
func (sim *simulation) recordedLines(attempts []chaos.Attempt) (lines []accountLine, err error) {
	h, err := sim.readRecording()
	if err != nil {
		return nil, err
	}
	for _, m := range h.Marks {
		if repeatsFault(m) || m.Log != nil || recording.IsDeliberateTimeout(m) {
			continue
		}
		text := sim.markText(m)
		lines = append(lines, accountLine{at: time.Duration(m.At), kind: "fault", text: text, rank: rankFault})
	}
	byClient := map[string][]chaos.Attempt{}
	for _, a := range attempts {
		byClient[a.Client] = append(byClient[a.Client], a)
	}
	for _, e := range slices.Concat(h.Entries, h.Injected) {
		named := cmp.Or(e.Request.Alias, e.Request.Key, e.Response.Key)
		request := accountLine{at: time.Duration(e.Start), kind: "request", place: e.Region, rank: rankRequest}
		request.key = cmp.Or(e.Request.Key, e.Response.Key, e.Request.Target, noKey)
		request.text = strings.TrimSpace(fmt.Sprint(e.Client, " ", e.Operation, " ", named))
		response := accountLine{at: time.Duration(e.End), kind: "response", key: request.key, rank: rankResponse}
		response.place = cmp.Or(e.Node, e.Region)
		response.text = fmt.Sprint(request.text, ": ", cmp.Or(e.Code, string(e.Outcome)))
		if e.Response.Key == named {
			e.Response.Key = ""
		}
		response.text += values(e.Response)
		if e.Level != "" {
			request.text += " [" + e.Level + "]"
		}
		e.Request.Key, e.Request.Alias = "", "" // the line names them already
		request.text += values(e.Request)
		lines = append(lines, request)
		lines = append(lines, sim.attemptLines(e, request.key, attemptsOf(e, byClient[e.Client]))...)
		lines = append(lines, response)
	}
	return lines, nil
}

// repeatsFault reports whether a mark comes from the cluster's own history of faults, and only repeats in other words
// what the nemesis has marked.
func repeatsFault(m history.Mark) bool {
	operatorActions := []string{history.KindFence, history.KindForcePromote, history.KindRecover}
	return m.Ends != 0 || (m.ID != 0 && !slices.Contains(operatorActions, m.Kind))
}

// markText returns the text of a fault's mark. A fault that waits for a write to interrupt is only armed when the
// nemesis begins it. Another line shows when it strikes.
func (sim *simulation) markText(m history.Mark) string {
	f := m.Scheduled
	if f == nil || f.Ended {
		return m.Text
	}
	kills := f.Kind == "kill" || f.Kind == "corrupt"
	if f.Kind == "power-loss" || (kills && sim.job.Trial.Tuning.TornWrites) {
		return "armed: " + f.String()
	}
	return m.Text
}

// longID matches the ID of key material or of a grant. Events show the first eight digits too.
var longID = regexp.MustCompile(`\b([0-9a-f]{8})[0-9a-f]{56}\b`)

// values formats the recorded fields of a request or response.
func values(fields any) string {
	text, _ := json.Marshal(fields) // these types always encode
	if string(text) == "{}" {
		return ""
	}
	return " " + longID.ReplaceAllString(string(text), "$1")
}

// attemptsOf returns the attempts of the request e, given those of its client. A client's requests do not overlap.
func attemptsOf(e history.Entry, all []chaos.Attempt) []chaos.Attempt {
	byStart := func(a chaos.Attempt, at int64) int { return cmp.Compare(a.Start, at) }
	first, _ := slices.BinarySearchFunc(all, e.Start, byStart)
	end, _ := slices.BinarySearchFunc(all, e.End, byStart)
	return all[first:end]
}

// attemptLines returns a line for the end of each attempt of the request e, if it was retried or got no response.
func (sim *simulation) attemptLines(e history.Entry, key string, attempts []chaos.Attempt) (lines []accountLine) {
	if len(attempts) == 1 && attempts[0].Error == "" {
		return nil
	}
	for i, a := range attempts {
		line := accountLine{at: time.Duration(a.End), kind: "attempt", key: key, rank: rankResponse}
		line.place = cmp.Or(a.Node, e.Region)
		sent := time.Duration(a.Start).Truncate(time.Millisecond)
		result := cmp.Or(sim.nameNodes(a.Error), fmt.Sprint("status ", a.Status))
		line.text = fmt.Sprintf("%s %s, attempt %d of %d, sent at %.3f: %s",
			e.Client, e.Operation, i+1, len(attempts), sent.Seconds(), result)
		lines = append(lines, line)
	}
	return lines
}
