package scenario

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// memberSource is a backend that can read one key's stored state in each Region.
type memberSource interface {
	// Members returns a state for each Region that it can read, including those that lack the key.
	Members(ctx context.Context, keyID string) []adminapi.KeyState
}

var multiRegionKeyID = regexp.MustCompile(`mrk-[0-9a-f]{32}`)

// pendingForRequest describes the pending replication that can change the response to a request.
func (r *runner) pendingForRequest(ctx context.Context, req world.Call, response world.Response) []string {
	if unavailable(response) {
		return nil
	}
	// If the request has an alias, the response names the key.
	mentions := []string{string(req.Input), response.Text, r.ciphertextIn(req).key.ID}
	switch req.Operation {
	case "ListKeys":
		for _, k := range r.keys {
			mentions = append(mentions, k.id)
		}
	case "ListAliases", "ListRetirableGrants": // their entries are not replicated, and can name any number of keys
	default:
		mentions = append(mentions, string(response.Output))
	}
	return r.pending(ctx, req.Region, strings.Join(mentions, " "))
}

// pendingForCondition describes the pending replication that can change whether a condition holds.
func (r *runner) pendingForCondition(ctx context.Context, c condition) (lines []string) {
	for _, operand := range operands(c) {
		var place, key string
		switch c := operand.(type) {
		case keyStateCondition:
			place, key = c.place, r.keyID(ctx, c.place, c.key)
		case metadataCondition:
			place, key = c.place, r.keyID(ctx, c.place, c.key)
		case rotationsCondition:
			place, key = c.place, r.keyID(ctx, c.place, c.key)
		case lossCondition: // what the other Regions have decides it
			for _, other := range r.backend.Regions() {
				if other != c.region {
					lines = append(lines, r.pending(ctx, other, r.keyID(ctx, other, c.key))...)
				}
			}
		case decryptCondition:
			saved, _ := r.ciphertext(c.cipher) // the condition has reported any error
			place, key = c.place, saved.key.ID
		}
		region, _, _ := strings.Cut(place, "/")
		lines = append(lines, r.pending(ctx, region, key)...)
	}
	return slices.Compact(slices.Sorted(slices.Values(lines)))
}

// pending describes the replication that a Region waits for, in one line for each multi-Region key that text mentions.
func (r *runner) pending(ctx context.Context, region, text string) (lines []string) {
	source, ok := r.backend.(memberSource)
	if !ok {
		return nil
	}
	ids := multiRegionKeyID.FindAllString(text, -1)
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		from, to, found := awaitedUpdate(source.Members(ctx, id), region)
		if !found {
			continue
		}
		what := "an update"
		switch {
		case from.Shared.Primary == to.Region && to.Known && to.Shared.Primary == to.Region:
			what = "the replica's status"
		case from.Shared.Pending != "":
			what = "an unfinished rotation"
		}
		name := cmp.Or(r.report.Keys[id], r.abbreviate(id))
		lines = append(lines, fmt.Sprintf("pending replication of %s: %s from %s has not reached %s yet "+
			"(to let it arrive, `wait until converged` while there is no fault)", name, what, from.Region, to.Region))
	}
	return lines
}

// awaitedUpdate finds the ends of an update that a Region waits for. That is one to the Region itself or, during a
// rotation or a handoff, which need the other members, one between any two.
func awaitedUpdate(members []adminapi.KeyState, region string) (from, to adminapi.KeyState, found bool) {
	i := slices.IndexFunc(members, func(s adminapi.KeyState) bool { return s.Region == region })
	if i < 0 {
		return from, to, false
	}
	own := members[i]
	receivers := []adminapi.KeyState{own}
	if own.Known && (own.Shared.Pending != "" || own.Own.State == string(kmsapi.KeyStateUpdating)) {
		receivers = append(receivers, members...)
	}
	for _, to := range receivers {
		for _, from := range members {
			if hasUpdateFor(from, to) {
				return from, to, true
			}
		}
	}
	return from, to, false
}

// hasUpdateFor reports whether one Region must send an update that the other has not applied, and would accept.
func hasUpdateFor(from, to adminapi.KeyState) bool {
	if !from.Known || from.Region == to.Region {
		return false
	}
	if !to.Known {
		return slices.Contains(from.Own.Obligations, adminapi.PendingMessage{To: to.Region, Kind: "record"})
	}
	isFenced := func(m adminapi.ListedMember) bool { return m.Region == from.Region && m.Fenced }
	return !slices.ContainsFunc(to.Shared.Members, isFenced) && unreceived(from, to) != ""
}
