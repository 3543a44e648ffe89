package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client/freshness"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication/check/protocol"
)

// inspectionInterval is how often Inspection.Follow polls the Regions' event logs.
const inspectionInterval = time.Second

// maxFinishRounds bounds how often Inspection.Finish rereads the logs to resolve checks that need
// another Region's events.
const maxFinishRounds = 5

// An Inspection incrementally reads the event logs of all Regions and checks them against the
// replication protocol's invariants. It is not safe for concurrent use.
type Inspection struct {
	client  *Client
	auditor *protocol.Auditor
	lives   map[string]uint64
}

// NewInspection returns an Inspection positioned at the start of every event log.
func (c *Client) NewInspection() *Inspection {
	return &Inspection{client: c, auditor: protocol.New(), lives: map[string]uint64{}}
}

// Read checks the records added to each Region's event log since the last call against the
// replication protocol's invariants, and returns all findings so far. It reads from the leader if
// possible. The error lists the Regions that could not be read; the others are still checked as far
// as possible.
func (in *Inspection) Read(ctx context.Context) (protocol.Report, error) {
	var err error
	before := in.client.Layout
	in.client = in.client.reloaded()
	if freshness.Replaced(before, in.client.Layout) {
		in.auditor.Restart()
		clear(in.lives)
		freshness.Report(ctx, freshness.StartOver)
	}
	for i := range in.client.Layout.Regions {
		err = errors.Join(err, in.readRegion(ctx, &in.client.Layout.Regions[i]))
	}
	return in.auditor.Report(), err
}

// Finish reads the event logs until no check is waiting for another Region's events, and returns
// the final report. Checks that are still waiting are evaluated without the missing events.
func (in *Inspection) Finish(ctx context.Context) (protocol.Report, error) {
	var err error
	for range maxFinishRounds {
		var report protocol.Report
		report, err = in.Read(ctx)
		if err != nil || report.Open == 0 {
			break
		}
	}
	return in.auditor.Conclude(), err
}

// Follow calls Read every second until ctx is done, and passes every report and error to show.
func (in *Inspection) Follow(ctx context.Context, show func(protocol.Report, error) error) error {
	tick := time.NewTicker(inspectionInterval)
	defer tick.Stop()
	for {
		report, err := in.Read(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err := show(report, err); err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// readRegion reads the new records of one Region's event log. If the Region's life
// has increased, its log may have been cut short, so all logs are reread from the start.
func (in *Inspection) readRegion(ctx context.Context, r *layout.Region) error {
	node, err := in.client.anyNode(ctx, r)
	if err != nil {
		return err
	}
	s, err := node.Status(ctx)
	if err != nil {
		return fmt.Errorf("read the log of %s: %w", r.Name, err)
	}
	if had, ok := in.lives[r.Name]; ok && s.Life > had {
		in.auditor.Restart()
		in.lives[r.Name] = s.Life
		_, err = in.Read(ctx)
		return err
	}
	in.lives[r.Name] = s.Life
	return in.feedAuditor(ctx, node, s)
}

// feedAuditor streams a node's unread log records to the invariant checker. It marks the Region's
// log as complete only if the node is the leader, because a follower may lag. After a recovery, the log must also
// show the new life, which is the checker's only evidence that records were lost.
func (in *Inspection) feedAuditor(ctx context.Context, node *adminapi.Client, s adminapi.Status) error {
	in.auditor.StartPass(s.Region)
	for record, err := range node.Records(ctx, in.auditor.Next(s.Region)) {
		if err == nil {
			err = in.auditor.AddRecord(s.Region, record.Seq, record.Record)
		}
		if err != nil {
			return fmt.Errorf("read the log of %s: %w", s.Region, err)
		}
	}
	region, err := in.client.reloaded().Region(s.Region) // a recovery may have begun during the read
	if err != nil {
		return err
	}
	if s.Role == adminapi.Leader && s.Life >= region.Life {
		in.auditor.EndPass(s.Region)
	}
	return nil
}
