package cause

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/cloudtrail"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// This file reads what the cluster held when a request failed.

// pastKey is a key at the time of the request.
type pastKey struct {
	states []adminapi.KeyState // of the Regions that knew it, also if it was deleted
	silent []string            // the Regions whose state cannot be read
}

// in returns the key's state in a Region, or nil.
func (k pastKey) in(region string) *adminapi.KeyState {
	for i := range k.states {
		if k.states[i].Region == region {
			return &k.states[i]
		}
	}
	return nil
}

// regions returns the Regions in which the key existed.
func (k pastKey) regions() (names []string) {
	for i := range k.states {
		if exists(&k.states[i]) {
			names = append(names, k.states[i].Region)
		}
	}
	return names
}

// latest returns the key record of the primary's Region, or else of any Region. The key must have a state.
func (k pastKey) latest() *adminapi.SharedState {
	for _, s := range k.states {
		if s.Shared.Primary == s.Region {
			return s.Shared
		}
	}
	return k.states[0].Shared
}

func exists(s *adminapi.KeyState) bool {
	return s != nil && s.Own.State != "None" && s.Own.State != "Deleted"
}

// pastKey reads a key in all Regions. An empty account selects the only one that has a key with the ID.
func (f *failure) pastKey(ctx context.Context, account, id string) (k pastKey) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	regions := f.cluster.Layout.Names()
	results := make([][]adminapi.KeyState, len(regions))
	var queries sync.WaitGroup
	for i, region := range regions {
		at := adminapi.KeyQuery{AtMillis: f.record.Meridian.TimeMillis}
		if seq := f.record.Meridian.Seq; region == f.Region && seq > 0 { // more exact than the time
			at = adminapi.KeyQuery{Seq: seq}
		}
		queries.Go(func() { // a Region that fails has no result
			results[i], _, _ = f.cluster.KeyStates(ctx, []string{region}, client.KeyName{ID: id, Account: account}, at)
		})
	}
	queries.Wait()

	for i, states := range results {
		switch {
		case len(states) == 0:
			k.silent = append(k.silent, regions[i])
		case states[0].Known:
			k.states = append(k.states, states[0])
		}
	}
	return k
}

// usedKey returns the key that the error is about, and its state in the request's Region. Of the two keys of
// ReEncrypt, that is the one in the message, or else the source. The state is nil if it is unknown.
func (f *failure) usedKey(ctx context.Context) (pastKey, *adminapi.KeyState) {
	var used arn.Key
	for _, resource := range f.record.Resources {
		key, err := arn.ParseKey(resource.ARN)
		if err == nil && (used.ID == "" || strings.Contains(f.Message, key.ID)) {
			used = key
		}
	}
	if used.ID == "" {
		return pastKey{}, nil
	}
	k := f.pastKey(ctx, used.Account, used.ID)
	return k, k.in(f.Region)
}

// stateEvents lists the events that can put a key into each state. It is read-only.
var stateEvents = map[string][]string{
	keystate.Creating:               {"ReplicaCreated"},
	keystate.Disabled:               {"KeyDisabled", "DeletionCancelled", "Returned"},
	keystate.PendingDeletion:        {"DeletionScheduled"},
	keystate.PendingReplicaDeletion: {"ReplicaDeletionAwaited"},
	"Deleted":                       {"KeyDeleted"},
	keystate.PendingImport: {
		"FamilyCreated", "ReplicaCreated", "ImportAwaited", "MaterialErased", "DeletionCancelled",
	},
}

// origin returns a sentence about the event that put a key into its state, or "" if that is unknown.
func (f *failure) origin(ctx context.Context, s *adminapi.KeyState) string {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var last *timeline.Entry
	query := adminapi.EventQuery{Key: s.KeyID}
	err := f.cluster.Events(ctx, []string{s.Region}, query, func(e *timeline.Entry) error {
		if e.Seq <= s.Seq && e.Account == s.Shared.Account && slices.Contains(stateEvents[s.Own.State], e.Type) {
			last = new(*e)
		}
		return nil
	})
	if err != nil || last == nil {
		return ""
	}
	if _, isRequest := kmsapi.Lookup(last.Operation); isRequest && last.RequestID != "" {
		return fmt.Sprintf("%s caused that at %s (request ID %s).", last.Operation, last.Time, last.RequestID)
	}
	return fmt.Sprintf("That began at %s, with the event %s.", last.Time, last.Type)
}

// earlier returns the audit records of the latest successful requests for the operations that mention a text, up to
// the time of the failure and newest first. Older records may be missing, so an empty result proves nothing.
func (f *failure) earlier(ctx context.Context, text string, operations ...string) (records []*cloudtrail.Record) {
	found, _ := f.cluster.SearchAudit(ctx, nil, client.Mentions(text, operations...))
	for _, r := range found {
		succeededBefore := r.Event.ErrorCode == "" && r.Event.Meridian.TimeMillis <= f.record.Meridian.TimeMillis
		if !succeededBefore || !slices.Contains(operations, r.Event.Name) {
			continue
		}
		if record, err := cloudtrail.Parse(r.Line); err == nil {
			records = append(records, record)
		}
	}
	return records
}

// cite identifies a request in a sentence.
func cite(r *cloudtrail.Record) string {
	at := adminapi.Time(r.Meridian.TimeMillis)
	return fmt.Sprintf("%s in %s at %s (request ID %s)", r.EventName, r.AWSRegion, at, r.RequestID)
}
