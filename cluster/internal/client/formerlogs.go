package client

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/layout"
)

// formerLogs is the result of verifying the audit logs retained from removed, replaced or lost nodes.
type formerLogs struct {
	problems  []string
	unchecked []string // what could not be compared with a signed head, and why
}

// checkFormerAuditLogs verifies the audit logs of former nodes.
func (c *Client) checkFormerAuditLogs(signed signedHeads) formerLogs {
	var result formerLogs
	for _, r := range c.Layout.Regions {
		dirs, err := c.auditDirs(&r)
		if err != nil {
			result.problems = append(result.problems, err.Error())
			continue
		}
		absent := signed.lastAuditRecords(r.Name)
		for _, n := range r.Nodes {
			delete(absent, n.ID)
		}
		for _, dir := range dirs[len(r.Nodes):] { // skip the current nodes, which verifyNode checks
			owner := readLogOwner(dir)
			delete(absent, owner.id)
			result.check(dir, &r, owner, signed.audits[owner.id])
		}
		for _, id := range slices.Sorted(maps.Keys(absent)) {
			result.unchecked = append(result.unchecked, fmt.Sprintf(
				"audit log of former node %s of %s: it reached record %d, but no retained log has that node's ID",
				id, r.Name, absent[id],
			))
		}
	}
	return result
}

// check verifies the log in dir against the signed heads of its owner, a former node of r.
func (f *formerLogs) check(dir string, r *layout.Region, owner logOwner, heads []audit.Head) {
	report := func(list *[]string, format string, args ...any) {
		*list = append(*list, "audit log in "+dir+": "+fmt.Sprintf(format, args...))
	}
	newest := newestRecord(heads)
	if owner.downloaded { // a later head does not show a truncation
		heads = slices.DeleteFunc(slices.Clone(heads), func(h audit.Head) bool { return h.Number > owner.last })
	}
	checked, err := audit.CheckStopped(dir, heads)
	end, recovered := readAuditEnd(dir, r, owner.id)
	if recovered && len(checked.Problems) > 0 && checked.Last <= end.Number {
		checked, err = audit.CheckStopped(dir, []audit.Head{end})
		if len(checked.Problems) == 0 {
			report(&f.unchecked, "when a recovery set it aside at record %d, it already differed from the hashes "+
				"that other Regions hold up to record %d, as an older copy does", end.Number, newest)
		}
	}
	for _, p := range checked.Problems {
		report(&f.problems, "%s", p)
	}
	for _, hole := range checked.Lost {
		report(&f.unchecked, "%s", hole)
	}
	if err != nil {
		report(&f.problems, "%v", err)
		return
	}
	if checked.Last < owner.last {
		report(&f.problems, "it ends at record %d, but was downloaded up to record %d: the log was truncated",
			checked.Last, owner.last)
	}
	if owner.downloaded && newest > owner.last {
		report(&f.unchecked, "records %d to %d were never downloaded from the node's machine", owner.last+1, newest)
	}
	compared := slices.ContainsFunc(heads, func(h audit.Head) bool { return h.Number >= checked.First })
	switch {
	case compared:
	case owner.id == "":
		report(&f.unchecked, "its node is unknown, so a truncation or rewrite would go unnoticed")
	case owner.downloaded:
		report(&f.unchecked, "no other Region holds a hash of these records, so a rewrite would go unnoticed")
	default:
		report(&f.unchecked, "no other Region holds a hash of it, so a truncation or rewrite would go unnoticed")
	}
}

// logOwner is the content of [audit.OwnerFile].
type logOwner struct {
	id         string // empty if the node is unknown
	downloaded bool   // the log is a copy from another machine
	last       uint64 // the last record of that copy
}

func readLogOwner(dir string) logOwner {
	text, _ := os.ReadFile(filepath.Join(dir, audit.OwnerFile)) // without it, the node is unknown
	id, number, _ := strings.Cut(strings.TrimSpace(string(text)), " ")
	last, err := strconv.ParseUint(number, 10, 64)
	return logOwner{id: id, downloaded: err == nil, last: last}
}

// newestRecord returns the highest record number of heads, or 0.
func newestRecord(heads []audit.Head) (number uint64) {
	for _, h := range heads {
		number = max(number, h.Number)
	}
	return number
}

// lastAuditRecords returns, by node ID, the newest audit record of which region signed a head.
func (h *signedHeads) lastAuditRecords(region string) map[string]uint64 {
	last := map[string]uint64{}
	for _, head := range h.heads {
		if head.Region != region {
			continue
		}
		for _, a := range head.Audits {
			last[a.Node] = max(last[a.Node], a.Number)
		}
	}
	return last
}
