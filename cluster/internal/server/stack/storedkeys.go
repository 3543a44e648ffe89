package stack

import (
	"context"
	"fmt"
	"iter"
	"net/http"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/httpserver"
	"github.com/meridian-kms/meridian/region/layout"
)

// A storedKey is one of Meridian's keys, as the Tagging API sees it.
type storedKey struct {
	id   string
	tags []keyTag
}

type keyTag struct{ Key, Value string }

// keyARN returns the ARN of a key in c's Region and account.
func (c *call) keyARN(id string) string {
	return arn.Key{Partition: arn.PartitionOf(c.region), Region: c.region, Account: c.account, ID: id}.String()
}

// storedKeys yields the wanted keys of c's Region and account, in the order of their IDs. It uses the admin API,
// because at AWS the Tagging API needs no permission from a key's policy, and counts against no quota of KMS.
func (c *call) storedKeys(wanted func(id string) bool) iter.Seq2[storedKey, error] {
	return func(yield func(storedKey, error) bool) {
		httpserver.ReleaseSlot(c.r.Context())
		err := c.visitKeys(wanted, func(key storedKey) bool { return yield(key, nil) })
		if err != nil {
			message := fmt.Sprintf("Meridian cannot read the KMS keys of %s: %v", c.region, err)
			yield(storedKey{}, &serviceError{http.StatusInternalServerError, "InternalServiceException", message})
		}
	}
}

// visitKeys implements storedKeys. It stops when visit returns false.
func (c *call) visitKeys(wanted func(id string) bool, visit func(storedKey) bool) (err error) {
	ctx, cancel := context.WithTimeout(c.r.Context(), lookupTimeout)
	defer cancel()
	admin := c.cluster.Client()
	admin.File, err = layout.ReadCluster(admin.Dir) // another process may have changed the nodes
	if err != nil {
		return err
	}
	region, started := admin.File.Region(c.region)
	if !started {
		return nil
	}
	leader, err := admin.Leader(ctx, region)
	if err != nil {
		return err
	}
	if err := leader.Serves(ctx); err != nil { // a read barrier
		return err
	}

	for line, err := range leader.EveryKeyWithTags(ctx) {
		if err != nil {
			return err
		}
		if line.Key == nil || line.Key.Shared.Account != c.account || !wanted(line.Key.KeyID) {
			continue
		}
		state := *line.Key
		if state.Own.CreatedAt == "" && state.Own.State != "Deleted" { // a leader before release 1.3.0 lists no tags
			state, err = leader.Key(ctx, state.KeyID, control.Point{Account: c.account, Grants: true})
			if err != nil {
				return err
			}
		}
		if deleted := state.Own == nil || state.Own.CreatedAt == ""; deleted {
			continue
		}
		key := storedKey{id: state.KeyID}
		for _, t := range state.Own.TagList {
			key.tags = append(key.tags, keyTag{*t.TagKey, *t.TagValue})
		}
		if !visit(key) {
			break
		}
	}
	return nil
}
