package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/customkey"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/adminapi/storedkey"
)

// maxStoredItems limits the grants and the rotations of one key, which must fit on a line of a recording.
const maxStoredItems = 1000

// postStoredKeys serves a [storedkey.Query].
func (a *adminAPI) postStoredKeys(w http.ResponseWriter, r *http.Request) {
	var q storedkey.Query
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
		writeError(w, http.StatusBadRequest, fmt.Errorf("decode the query for stored keys: %w", err))
		return
	}
	if err := a.region.CatchUp(r.Context()); err != nil {
		writeError(w, http.StatusServiceUnavailable, fmt.Errorf("no majority confirms the leader: %w", err))
		return
	}
	result, err := a.storedKeys(r.Context(), q)
	if err != nil {
		writeError(w, http.StatusInternalServerError, err)
		return
	}
	writeJSON(w, result)
}

func (a *adminAPI) storedKeys(ctx context.Context, q storedkey.Query) (storedkey.Result, error) {
	state := a.store.View()
	defer state.Close()
	view := keyengine.NewView(state, a.config.place())
	position := region.Session{Region: a.config.Region.Name, Life: a.region.Life(), Seq: state.Meta().Seq}
	result := storedkey.Result{Session: position.String()}

	refs := namedKeys(view, q.Names)
	total := len(refs)
	if q.Newest > 0 {
		refs = keysNewestFirst(ctx, view)
		total = len(refs)
		refs = refs[:min(total, q.Newest)]
	}

	var size int64
	for _, ref := range refs {
		key, err := readStoredKey(view, a.region.OperatorFacts(ref.Account), ref)
		if err != nil {
			return result, fmt.Errorf("read key %s: %w", ref.KeyID, err)
		}
		for _, response := range key.Responses {
			size += int64(len(response))
		}
		if size > q.MaxBytes {
			break
		}
		result.Keys = append(result.Keys, key)
	}
	result.Omitted = total - len(result.Keys)
	return result, ctx.Err()
}

// isVisible reports whether the API finds a key.
func isVisible(local *family.MemberState) bool { return local.Allows("DescribeKey") == nil }

// namedKeys returns the distinct keys that names stand for. A name may also be an ID that a client chose.
func namedKeys(view *keyengine.View, names []storedkey.Name) []keyengine.Ref {
	var refs []keyengine.Ref
	seen := map[keyengine.Ref]bool{}
	for _, name := range names {
		for _, id := range []string{name.ID, customkey.ID(name.ID, false), customkey.ID(name.ID, true)} {
			key, found := view.KeyNamed(name.Account, id)
			ref := keyengine.Ref{Account: key.Account, KeyID: key.ID}
			if !found || seen[ref] {
				continue
			}
			seen[ref] = true
			if local, _ := view.Family(ref); isVisible(local) {
				refs = append(refs, ref)
			}
		}
	}
	return refs
}

// keysNewestFirst returns the Region's keys, or nil if ctx ends first.
func keysNewestFirst(ctx context.Context, view *keyengine.View) []keyengine.Ref {
	var refs []keyengine.Ref
	created := map[keyengine.Ref]int64{}
	for ref, local := range view.Families() {
		if ctx.Err() != nil {
			return nil
		}
		if !isVisible(local) {
			continue
		}
		refs = append(refs, ref)
		if materials := local.Record.Materials; len(materials) > 0 { // all Regions agree on this date
			created[ref] = materials[0].CreatedAt
		} else if info, _ := view.Inspect(ref); info.Key != nil {
			created[ref] = info.Key.CreatedAt
		}
	}
	slices.SortStableFunc(refs, func(a, b keyengine.Ref) int { return cmp.Compare(created[b], created[a]) })
	return refs
}

// readStoredKey reads a key with the functions that serve the API, so that a recording can compare the results.
func readStoredKey(view *keyengine.View, f keyengine.Facts, ref keyengine.Ref) (storedkey.Key, error) {
	id := &ref.KeyID
	described, err := view.DescribeKey(f, &kmsapi.DescribeKeyRequest{KeyId: id})
	if err != nil {
		return storedkey.Key{}, err
	}
	grants, err := listGrants(view, f, id, maxStoredItems)
	if err != nil {
		return storedkey.Key{}, err
	}

	local, _ := view.Family(ref)
	key := storedkey.Key{Account: ref.Account, Details: storedDetails(local, f.Now)}
	key.Details.Managed = *described.KeyMetadata.KeyManager == "AWS"
	for _, grant := range grants.Grants {
		key.Details.Grants = append(key.Details.Grants, storedGrant(grant))
	}

	add := func(output any, readErr error) {
		text, encodeErr := json.Marshal(output)
		key.Responses = append(key.Responses, text)
		err = errors.Join(err, readErr, encodeErr)
	}
	add(described, nil)
	add(grants, nil)
	add(view.GetKeyPolicy(f, &kmsapi.GetKeyPolicyRequest{KeyId: id}))
	add(view.ListResourceTags(f, &kmsapi.ListResourceTagsRequest{KeyId: id}))
	if len(view.AliasesOf(ref)) > 0 { // even an empty list first prepares the predefined aliases
		add(view.ListAliases(f, &kmsapi.ListAliasesRequest{KeyId: id}))
	}
	if described.KeyMetadata.CustomKeyStoreId == nil {
		add(view.GetKeyRotationStatus(f, &kmsapi.GetKeyRotationStatusRequest{KeyId: id}))
		add(view.ListKeyRotations(f, &kmsapi.ListKeyRotationsRequest{KeyId: id, Limit: new(int32(maxStoredItems))}))
	}
	return key, err
}

// listGrants joins the pages of a key's grants until it has limit grants.
func listGrants(view *keyengine.View, f keyengine.Facts, id *string, limit int) (*kmsapi.ListGrantsResponse, error) {
	var earlier []kmsapi.GrantListEntry
	in := &kmsapi.ListGrantsRequest{KeyId: id}
	for {
		page, err := view.ListGrants(f, in)
		if err != nil {
			return nil, err
		}
		page.Grants = append(earlier, page.Grants...)
		if page.NextMarker == nil || len(page.Grants) >= limit {
			return page, nil
		}
		earlier = page.Grants
		in.Marker = page.NextMarker
	}
}

func storedGrant(grant kmsapi.GrantListEntry) storedkey.Grant {
	var operations []string
	for _, operation := range grant.Operations {
		operations = append(operations, string(operation))
	}
	return storedkey.Grant{
		ID:          *grant.GrantId,
		Grantee:     *cmp.Or(grant.GranteePrincipal, grant.GranteeServicePrincipal),
		Operations:  strings.Join(operations, ","),
		Constrained: grant.Constraints != nil,
	}
}

func storedDetails(local *family.MemberState, nowMillis int64) storedkey.Details {
	seconds := func(millis int64) int64 { return time.UnixMilli(millis).Unix() }
	record := &local.Record
	d := storedkey.Details{
		Time:     seconds(nowMillis),
		Version:  record.Version.String(),
		Changing: isChanging(local),
		Rotates:  record.Rotation.Enabled,
	}
	if local.State == family.PendingDeletion {
		d.Deletion = seconds(local.DeletionAt)
	}
	if !record.External() {
		return d
	}

	for _, m := range record.Materials {
		material := storedkey.Material{Pending: m.ID == record.Pending, Held: slices.Contains(local.Held, m.ID)}
		if record.Spec == "SYMMETRIC_DEFAULT" {
			material.ID = m.ID.String()
		}
		if imported := local.ImportOf(m.ID); imported.Expires {
			material.ValidTo = seconds(imported.ValidTo)
		}
		d.Materials = append(d.Materials, material)
	}
	return d
}

// isChanging reports whether work that has begun will change the key without a further request.
func isChanging(local *family.MemberState) bool {
	record := &local.Record
	rotating := record.RotatingOnDemand() || (!record.External() && !record.Pending.IsZero())
	handingOff := local.Updating || record.Handoff != nil || record.Writer != record.Primary
	recovering := local.Suspended || local.Halted != ""
	return !local.Complete || rotating || handingOff || recovering
}
