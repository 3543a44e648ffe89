package recording

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/check/internal/writelog"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/adminapi/storedkey"
	"github.com/meridian-kms/meridian/region/layout"
)

// This file ends a recording with what the Regions' event logs hold of its writes, for the checker "logged".
//
// The logs are read at the end, and from a confirmed leader, because a disk can lose a record that was there
// earlier.

const (
	stallTimeout    = 5 * time.Second // for a leader's response, and for each further record
	commandsPerMark = 2000            // they must fit on one line of a recording
	commandBytes    = 130             // the most that one takes there
)

var (
	errNoNode   = errors.New("none of its nodes responds")
	errStalled  = errors.New("its leader does not respond")
	errTooLarge = errors.New("its writes would exceed the recording's size limit")
)

// FinalLogOptions limits the time and the space that [RecordFinalLog] takes.
type FinalLogOptions struct {
	// Retry is for how long a failed read is repeated, as during an election. A read that progresses has no limit.
	Retry time.Duration
	// AwaitNodes extends that to a Region none of whose nodes responds.
	AwaitNodes bool
	// MaxBytes is the size beyond which the recording must not grow. The default is [history.MaxBytes].
	MaxBytes int64
}

// RecordFinalLog reads the log of each Region that has writes in index, and adds the matching commands to rec. If it
// cannot read a log, it adds the reason instead, and the checker leaves that Region's writes unjudged.
func RecordFinalLog(
	ctx context.Context, c *client.Client, rec *history.Recorder, index *writelog.Index, o FinalLogOptions,
) {
	names := slices.Sorted(maps.Keys(index.Regions))
	names = slices.DeleteFunc(names, func(name string) bool { return !index.Regions[name].HasWrites() })
	reads := make([]writelog.Read, len(names))
	errs := make([]error, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() { reads[i], errs[i] = readWithRetries(ctx, c, name, index.Regions[name], o) })
	}
	wg.Wait()

	for i, name := range names {
		read, err := reads[i], errs[i]
		size := rec.Written() + int64(len(read.Commands))*commandBytes
		if err == nil && size > cmp.Or(o.MaxBytes, history.MaxBytes) {
			err = errTooLarge
		}
		if err != nil {
			read = writelog.Read{Error: err.Error()}
		}
		mark := history.Mark{Text: "event log of " + name, At: index.Until, Since: index.Since, Place: name}
		addMarks(rec, mark, read)
	}
}

// addMarks adds read to rec in as many copies of mark as it needs.
func addMarks(rec *history.Recorder, mark history.Mark, read writelog.Read) {
	for len(read.Commands) > commandsPerMark {
		mark.Log = &writelog.Read{Commands: read.Commands[:commandsPerMark]}
		rec.AddMark(mark)
		read.Commands = read.Commands[commandsPerMark:]
	}
	mark.Log = &read
	rec.AddMark(mark)
}

func readWithRetries(
	ctx context.Context, c *client.Client, name string, writes *writelog.Region, o FinalLogOptions,
) (writelog.Read, error) {
	region, exists := c.Layout.Region(name)
	if !exists {
		return writelog.Read{}, errors.New("the cluster no longer has that Region")
	}
	deadline := time.Now().Add(o.Retry)
	backoff := client.NewBackoff()
	for {
		read, err := readLog(ctx, c, region, writes)
		isFinal := errors.Is(err, errNoNode) && !o.AwaitNodes
		if err == nil || isFinal || !time.Now().Before(deadline) {
			return read, err
		}
		if backoff.Wait(ctx) != nil {
			return read, err
		}
	}
}

// readLog returns the commands in a Region's log that match writes. It reads the records from before the recording
// only if an acknowledged write is not among the others.
func readLog(
	ctx context.Context, c *client.Client, region *layout.Region, writes *writelog.Region,
) (writelog.Read, error) {
	leader, through, err := ConfirmedLeader(ctx, c, region)
	if err != nil {
		return writelog.Read{}, err
	}
	_, head, _ := history.ParseSessionToken(through)

	first := writes.First(head)
	read, err := search(ctx, leader, first, head, writes)
	if err == nil && first > 1 && !writes.AllIn(read.Commands) {
		read, err = search(ctx, leader, 1, head, writes)
	}
	read.Through = through
	read.FixedIDs = c.Layout.Fixed.IDs != ""
	return read, err
}

// ConfirmedLeader returns a Region's leader once it has applied every acknowledged write, which a new or a deposed
// leader may not have. The session token is the position of its last record.
func ConfirmedLeader(
	ctx context.Context, c *client.Client, region *layout.Region,
) (leader *adminapi.Client, token string, err error) {
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	statuses := c.Statuses(ctx, region)
	if len(statuses) == 0 {
		return nil, "", errNoNode
	}
	name, _ := client.LeaderOf(statuses)
	if name == "" {
		return nil, "", errors.New("it has no leader")
	}
	leader, err = adminapi.Connect(c.Network, c.Dir, name)
	if err != nil {
		return nil, "", err
	}

	result, err := leader.StoredKeys(ctx, storedkey.Query{}) // selects no keys, but passes the read barrier
	return leader, result.Session, err
}

// search returns the commands in the records from first to last that match writes.
func search(
	ctx context.Context, leader *adminapi.Client, first, last uint64, writes *writelog.Region,
) (read writelog.Read, err error) {
	if first > last {
		return read, nil
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stalled := time.AfterFunc(stallTimeout, func() { cancel(errStalled) })
	defer stalled.Stop()

	next := first
	for stored, err := range leader.Records(ctx, first) {
		if err != nil {
			return read, cmp.Or(context.Cause(ctx), err)
		}
		stalled.Reset(stallTimeout)
		if stored.Seq != next { // a node that cannot read its archive continues with the records that it still has
			read = writelog.Read{From: stored.Seq}
		}
		next = stored.Seq + 1

		record, err := codec.DecodeRecord(stored.Record)
		if err != nil {
			return read, fmt.Errorf("record %d: %w", stored.Seq, err)
		}
		for _, c := range record.Commands {
			if idempotency, matches := writes.Match(c.Operation, c.RequestID, c.Dedup); matches {
				read.Commands = append(read.Commands, writelog.Command{
					Seq:         stored.Seq,
					Date:        record.At,
					RequestID:   c.RequestID,
					Idempotency: idempotency,
				})
			}
		}
		if stored.Seq >= last {
			return read, nil
		}
	}
	return read, fmt.Errorf("record %d is not available", next)
}
