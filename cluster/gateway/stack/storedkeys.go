package stack

import (
	"context"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/adminapi/storedkey"
	"github.com/meridian-kms/meridian/region/api/httpserver"
	"github.com/meridian-kms/meridian/region/layout"
)

// leaderWait is how long a request waits for a Region to have a leader. That covers an election after a leader has
// frozen, including the time that it takes to give up on that node's status.
const leaderWait = 5 * time.Second

// A storedKey is one of Meridian's keys, as the Tagging API sees it.
type storedKey struct {
	id      string
	tags    []keyTag
	deleted bool
}

type keyTag struct{ Key, Value string }

// keyARN returns the ARN of a key in c's Region and account.
func (c *call) keyARN(id string) string {
	return arn.Key{Partition: arn.PartitionOf(c.region), Region: c.region, Account: c.account, ID: id}.String()
}

// storedKeys yields the keys of c's Region and account in the order of their IDs, starting at firstID. If there are
// ids, it yields only those. It uses the admin API, because at AWS the Tagging API needs no permission from a key's
// policy, and counts against no quota of KMS.
func (c *call) storedKeys(firstID string, ids []string) iter.Seq2[storedKey, *serviceError] {
	keys := storedkey.Range{Account: c.account, From: firstID, IDs: slices.Compact(slices.Sorted(slices.Values(ids)))}
	keys.Limit = maxResourcesPerPage + 1 // a page, and the first key of the next
	if len(ids) > 0 {
		keys.From = max(firstID, keys.IDs[0])
		keys.Limit = len(keys.IDs)
	}
	return func(yield func(storedKey, *serviceError) bool) {
		httpserver.ReleaseSlot(c.r.Context())
		err := c.visitKeys(keys, func(key storedKey) bool { return yield(key, nil) })
		if err != nil {
			message := fmt.Sprintf("Meridian cannot read the KMS keys of %s: %v", c.region, err)
			yield(storedKey{}, &serviceError{http.StatusInternalServerError, "InternalServiceException", message})
		}
	}
}

// visitKeys implements storedKeys. It reads keys.Limit keys at first, and stops when visit returns false.
func (c *call) visitKeys(keys storedkey.Range, visit func(storedKey) bool) (err error) {
	ctx, cancel := context.WithTimeout(c.r.Context(), lookupTimeout)
	defer cancel()
	reader := keyReader{admin: c.cluster.Client()}
	reader.admin.Layout, err = layout.ReadCluster(reader.admin.Dir) // another process may have changed the nodes
	if err != nil {
		return err
	}
	region, started := reader.admin.Layout.Region(c.region)
	if !started {
		return nil
	}
	reader.region = region

	for {
		batch, err := reader.read(ctx, keys)
		if err != nil {
			return err
		}
		for _, key := range batch {
			if !key.deleted && !visit(key) {
				return nil
			}
		}
		if len(batch) < keys.Limit || len(keys.IDs) > 0 {
			return nil
		}
		keys.From = batch[len(batch)-1].id + "\x00" // the least string after that ID
		keys.Limit *= 2                             // a filter that few keys match needs few requests
	}
}

// A keyReader reads keys from a Region's leader.
type keyReader struct {
	admin  *client.Client
	region *layout.Region
	leader *adminapi.Client // nil until one has passed a read barrier
}

// read returns the keys in a range, including deleted ones. It waits for a leader, for up to leaderWait.
func (r *keyReader) read(ctx context.Context, keys storedkey.Range) ([]storedKey, error) {
	start := time.Now()
	backoff := client.NewBackoff()
	for {
		batch, err := r.tryRead(ctx, keys)
		if err == nil || time.Since(start) >= leaderWait {
			return batch, err
		}
		r.leader = nil
		if backoff.Wait(ctx) != nil {
			return nil, err
		}
	}
}

func (r *keyReader) tryRead(ctx context.Context, keys storedkey.Range) (batch []storedKey, err error) {
	if r.leader == nil {
		leader, err := r.admin.Leader(ctx, r.region)
		if err != nil {
			return nil, err
		}
		if err := leader.CheckServing(ctx); err != nil { // a read barrier
			return nil, err
		}
		r.leader = leader
	}

	for line, err := range r.leader.KeysWithTags(ctx, keys) {
		if err != nil {
			return nil, err
		}
		if line.Key == nil { // the summary. Reading it keeps the connection usable
			continue
		}
		if len(batch) == keys.Limit {
			break
		}
		state := *line.Key
		if state.Shared.Account != keys.Account || !keys.Contains(state.KeyID) {
			continue
		}
		batch = append(batch, newStoredKey(state))
	}
	return batch, nil
}

func newStoredKey(state adminapi.KeyState) storedKey {
	key := storedKey{id: state.KeyID}
	if state.Own == nil || state.Own.CreatedAt == "" {
		key.deleted = true
		return key
	}
	for _, t := range state.Own.TagList {
		key.tags = append(key.tags, keyTag{*t.TagKey, *t.TagValue})
	}
	return key
}
