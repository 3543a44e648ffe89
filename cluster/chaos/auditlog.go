package chaos

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/layout"
)

// auditWriteTimeout limits the wait for the records that nodes have queued but not yet written.
const auditWriteTimeout = 30 * time.Second

// checkAudit is the checker "audit": every request that a node authenticated and responded to must have a
// record in that node's audit log, unless the log shows a gap at that time.
func checkAudit(ctx context.Context, c *operate.Cluster, attempts []Attempt) clients.Verdict {
	statuses := map[string]adminapi.Status{}
	for i := range c.File.Regions {
		maps.Copy(statuses, c.Client().Statuses(ctx, &c.File.Regions[i]))
	}
	for wait := 100 * time.Millisecond; ; wait *= 4 {
		wake.Sleep(ctx, wait)
		v := clients.Verdict{Checker: "audit", Unit: "responses"}
		if err := downloadAuditLogs(ctx, c); err != nil {
			v.Undecided = err.Error()
			return v
		}
		running := func(node string) bool { return statuses[node].Ready }
		compareAuditLogs(&v, c.Dir, attempts, running)
		if v.Violation == "" || 4*wait > auditWriteTimeout {
			return v
		}
	}
}

// downloadAuditLogs copies the audit logs of nodes on other machines into the cluster's directory.
func downloadAuditLogs(ctx context.Context, c *operate.Cluster) error {
	for _, name := range c.File.Nodes() {
		if n, _ := c.File.Node(name); !n.Remote {
			continue
		}
		removeState, err := c.Client().Copy(ctx, name)
		if err == nil {
			err = removeState()
		}
		if err != nil {
			return fmt.Errorf("cannot copy the audit log of remote node %s: %w", name, err)
		}
	}
	return nil
}

// compareAuditLogs looks up each attempt in the audit logs below dir, and adds the findings to v.
func compareAuditLogs(v *clients.Verdict, dir layout.Dir, attempts []Attempt, running func(node string) bool) {
	skipped := map[string]int{} // by reason
	byNode := map[string][]Attempt{}
	for _, a := range attempts {
		switch {
		case a.Status == 0: // no response
		case a.Node == "":
			skipped["the request was shed, or the gateway responded itself"]++
		case a.Account == "":
			skipped["the request failed authentication"]++
		default:
			byNode[a.Node] = append(byNode[a.Node], a)
		}
	}
	var missing []Attempt
	for node, responses := range byNode {
		trail, err := readAuditTrail(dir, node, running(node), responses)
		if err != nil {
			v.Undecided = fmt.Sprintf("cannot read the audit log of %s: %v", node, err)
			return
		}
		for _, a := range responses {
			if trail.recorded[auditKeyOf(a)] {
				v.Checked++
			} else if gap := trail.gapAt(a); gap != nil {
				gap.capacity--
				skipped[gap.reason]++
			} else {
				missing = append(missing, a)
			}
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(skipped)) {
		v.Notes = append(v.Notes, fmt.Sprintf("%d unjudged: %s", skipped[reason], reason))
	}
	if len(missing) == 0 {
		return
	}
	v.Checked += len(missing)
	first := slices.MinFunc(missing, func(a, b Attempt) int {
		return cmp.Or(cmp.Compare(a.End, b.End), cmp.Compare(a.RequestID, b.RequestID))
	})
	v.Violation = fmt.Sprintf("%s responded to %s with status %d at %.3f s (request %s), but its audit log has no "+
		"such record and reports no gap there; responses without a record: %d",
		first.Node, first.Operation, first.Status, time.Duration(first.End).Seconds(), first.RequestID, len(missing))
}

// An auditKey is what a response and its audit record must have in common.
type auditKey struct {
	requestID, operation string
	failed               bool
}

func auditKeyOf(a Attempt) auditKey {
	return auditKey{a.RequestID, a.Operation, a.Status != http.StatusOK}
}

// An auditGap is a period for which an audit log admits that records may be missing.
//
// Records carry Region time, which jumps, so the period is measured on the clients' clock instead. A node logs
// a request between its start and its end, in order. A lost request therefore ended after the last surviving one
// started, and started before the next surviving one ended.
type auditGap struct {
	from, to int64 // nanoseconds since recording began
	capacity int   // how many more missing records the gap explains
	reason   string
}

// An auditTrail holds the records and gaps in the audit logs of one node name, for the run's requests.
type auditTrail struct {
	responses map[auditKey]Attempt
	recorded  map[auditKey]bool
	gaps      []*auditGap

	lastStart int64       // of the request in the latest record that was read
	openGaps  []*auditGap // those that the next record of a request will end
}

func (t *auditTrail) gapAt(a Attempt) *auditGap {
	for _, g := range t.gaps {
		if g.capacity > 0 && a.End >= g.from && a.Start <= g.to {
			return g
		}
	}
	return nil
}

func (t *auditTrail) openGap(from int64, capacity int, reason string) {
	g := &auditGap{from: from, to: math.MaxInt64, capacity: capacity, reason: reason}
	t.gaps = append(t.gaps, g)
	t.openGaps = append(t.openGaps, g)
}

// readAuditTrail reads the logs of the node's removed and replaced predecessors, and then its own.
func readAuditTrail(dir layout.Dir, node string, running bool, responses []Attempt) (*auditTrail, error) {
	t := &auditTrail{responses: map[auditKey]Attempt{}, recorded: map[auditKey]bool{}}
	for _, a := range responses {
		t.responses[auditKeyOf(a)] = a
	}
	kept := dir.RetainedAudit(layout.RegionOf(node))
	entries, err := os.ReadDir(kept) // sorted by name, which is the node's number and a timestamp
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), path.Base(node)+"-") {
			continue
		}
		log := filepath.Join(kept, e.Name())
		tornFrom, err := t.readLog(log)
		if err != nil {
			return nil, err
		}
		if audit.IsOpen(log) { // the node crashed and never restarted, so no AuditLogInterrupted record follows
			t.openGap(min(tornFrom, t.lastStart), math.MaxInt, "the node was killed and its disk destroyed")
		}
	}
	log := dir.Node(node).Audit()
	tornFrom, err := t.readLog(log)
	if !running && audit.IsOpen(log) {
		t.openGap(min(tornFrom, t.lastStart), math.MaxInt, "the node crashed and has not restarted")
	}
	return t, err
}

// auditDetails holds the fields of an audit record that [audit.Record] lacks.
type auditDetails struct {
	Meridian struct{ Number uint64 }
	Loss     struct{ Records int } `json:"serviceEventDetails"`
}

// readLog reads one directory of audit files.
//
// A power loss can drop records from the middle of the unsynced part of a file, and their numbers are then
// missing. The gap that the next AuditLogInterrupted record reports begins there. tornFrom is the beginning of such
// a gap that has not been reported yet, or math.MaxInt64.
func (t *auditTrail) readLog(dir string) (tornFrom int64, err error) {
	if rotatedAway(dir) {
		t.openGap(t.lastStart, math.MaxInt, "the log reached its size limit")
	}
	tornFrom = math.MaxInt64
	var lastNumber uint64
	reader := audit.NewReader(dir)
	defer reader.Close()
	err = reader.Read(func(r *audit.Record) error {
		var details auditDetails
		if err := json.Unmarshal([]byte(r.Line), &details); err != nil {
			return err
		}
		oldestKept := lastNumber == 0 && rotatedAway(dir)
		if details.Meridian.Number != lastNumber+1 && !oldestKept {
			tornFrom = min(tornFrom, t.lastStart)
		}
		lastNumber = details.Meridian.Number
		switch r.Event.Name {
		case "AuditLogInterrupted":
			t.openGap(min(tornFrom, t.lastStart), math.MaxInt, "the log reports a crash (AuditLogInterrupted)")
			tornFrom = math.MaxInt64
		case "AuditRecordsLost": // follows records that are newer than the dropped ones
			t.openGap(0, details.Loss.Records, "the log reports dropped records (AuditRecordsLost)")
		default:
			t.addRecord(auditKey{r.Event.RequestID, r.Event.Name, r.Event.ErrorCode != ""})
		}
		return nil
	})
	return tornFrom, err
}

// rotatedAway reports whether the log in dir has deleted its oldest files.
func rotatedAway(dir string) bool {
	files, _ := fs.Glob(os.DirFS(dir), "*.jsonl") // the pattern is valid
	return len(files) >= audit.DefaultMaxFiles && files[0] != "00000001.jsonl"
}

func (t *auditTrail) addRecord(key auditKey) {
	a, ok := t.responses[key]
	if !ok { // another program's request, or one whose response was lost
		return
	}
	t.recorded[key] = true
	t.lastStart = a.Start
	for _, g := range t.openGaps {
		g.to = a.End
	}
	t.openGaps = nil
}
