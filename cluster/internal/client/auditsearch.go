package client

import (
	"bytes"
	"context"
	"slices"

	"github.com/meridian-kms/meridian/region/api/audit"
)

// maxFound is the number of records that [Client.SearchAudit] decodes of each node's log.
const maxFound = 500

// SearchAudit returns the latest audit records whose lines are wanted, newest first. Unlike [Client.Audit], it decodes
// only a bounded number of lines, so a long log adds little to its cost. Empty regions means all.
func (c *Client) SearchAudit(
	ctx context.Context, regions []string, wanted func(line []byte) bool,
) (found []*audit.Record, _ error) {
	selected, err := c.regions(regions)
	if err != nil {
		return nil, err
	}
	for _, r := range selected {
		if err := c.downloadAuditLogs(ctx, r.Names()); err != nil {
			c.Note("%v", err) // continue with the records that were downloaded earlier
		}
		dirs, err := c.auditDirs(r)
		if err != nil {
			return nil, err
		}
		for _, dir := range dirs {
			records, err := searchAuditLog(dir, wanted)
			if err != nil {
				return nil, err
			}
			found = append(found, records...)
		}
	}
	slices.SortStableFunc(found, byTime)
	slices.Reverse(found)
	return found, ctx.Err()
}

// searchAuditLog returns the records of the last maxFound wanted lines in dir, oldest first.
func searchAuditLog(dir string, wanted func(line []byte) bool) (records []*audit.Record, _ error) {
	var ring [maxFound][]byte
	count := 0
	reader := audit.NewReader(dir)
	defer reader.Close()
	reader.Filter = func(line []byte) bool {
		if wanted(line) {
			ring[count%maxFound] = append(ring[count%maxFound][:0], line...)
			count++
		}
		return false // which lines are the last is known only at the end
	}
	err := reader.Read(nil)

	for i := max(0, count-maxFound); i < count; i++ {
		if record, err := audit.Parse(string(ring[i%maxFound])); err == nil { // a crash can tear a line
			records = append(records, record)
		}
	}
	return records, err
}

// Mentions returns a filter for [Client.SearchAudit] that wants the lines with text. If there are operations, the
// line must also be the record of one of them.
func Mentions(text string, operations ...string) func(line []byte) bool {
	mention := []byte(text)
	var names [][]byte
	for _, operation := range operations {
		names = append(names, []byte(`"eventName":"`+operation+`"`))
	}
	return func(line []byte) bool {
		isIn := func(name []byte) bool { return bytes.Contains(line, name) }
		return (len(names) == 0 || slices.ContainsFunc(names, isIn)) && isIn(mention)
	}
}
