package scenario

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/replication/check/modelcheck"
)

// startingKey is the key of a together block, as the backend has it.
type startingKey struct {
	*adminapi.SharedState // the same in every Region, because they have converged

	source  keyStateSource
	id      string
	members map[string]*adminapi.OwnState // by Region
	names   map[string]string             // see runner.materials
}

// materialName returns the name under which the scenario has imported one of the key's materials, or "".
func (k *startingKey) materialName(id string) string { return cmp.Or(k.names[id], k.names[k.id]) }

// readKey reads the block's key from each Region that has it. The model starts without messages in flight, so the
// Regions must have converged. An error names the required state and the actual one.
func (t *togetherAction) readKey(ctx context.Context, r *runner) (*startingKey, error) {
	id, _ := r.vars[t.key].(string)
	if !arn.ValidKeyID(id) || !arn.IsMultiRegion(id) {
		return nil, unmodeled("the key ID of a multi-Region key", "%s is %v", t.key, r.vars[t.key])
	}
	if r.backend.Now() < r.injected.until[regionPartitions] { // the Regions may not have noticed it yet
		return nil, unmodeled("connected Regions: move the `partition` or `isolate` into the block, or `heal` first",
			"a partition between Regions is active")
	}
	converged, got, err := convergedCondition{}.holds(ctx, r)
	if err != nil {
		return nil, err
	}
	if !converged {
		return nil, unmodeled("converged Regions: heal all faults and add `wait until converged` before it", "%s", got)
	}
	states, err := r.keyStates(ctx, t.key)
	if err != nil {
		return nil, err
	}
	k := &startingKey{id: id, members: map[string]*adminapi.OwnState{}, names: r.materials}
	k.source = r.backend.(keyStateSource) // as keyStates has checked
	for _, s := range states {
		if s.Own.State != family.Deleted.String() {
			k.SharedState, k.members[s.Region] = s.Shared, s.Own
		}
	}
	if len(k.members) == 0 {
		return nil, unmodeled("a key that exists", "%s is missing in every Region", t.key)
	}
	return k, t.checkModeled(ctx, r, k)
}

// checkModeled returns an error if the model cannot represent the key, or what the clock does to it during the block.
func (t *togetherAction) checkModeled(ctx context.Context, r *runner, k *startingKey) error {
	caller := cmp.Or(t.caller, k.Account) // sim defines a role at its first request, which Authorize needs
	status, err := probe(ctx, r.backend, k.Primary, caller, "GetKeyRotationStatus", "", map[string]any{"KeyId": k.id})
	if err != nil {
		return err
	}
	describe := modelcheck.Call{Region: k.Primary, Operation: "DescribeKey"} // any question returns the Region time
	clock, err := k.source.Authorize(ctx, k.Primary, t.accessQuery(k, describe, k.Primary, true))
	if err != nil {
		return err
	}
	end, _ := time.Parse(time.RFC3339, clock.Time)
	end = end.Add(t.advance + time.Hour) // the hour covers handoff timeouts, and the blackout before a rotation
	isDue := func(timestamp string) bool { return timestamp != "" && timestamp < adminapi.Time(end.UnixMilli()) }

	switch {
	case !strings.Contains(caller, k.Account):
		return unmodeled("a key of its caller's account: remove `as`", "%s belongs to %s", t.key, k.Account)
	case strings.Contains(string(status.Output), "OnDemandRotationStartDate"),
		k.Pending != "" && k.Origin != family.OriginExternal:
		return unmodeled("a key that is not rotating: move RotateKeyOnDemand into the block", "%s is rotating", t.key)
	case k.Rotation != nil && isDue(k.Rotation.NextAt):
		return unmodeled("a key whose automatic rotation does not fall due inside it: call DisableKeyRotation before "+
			"the block, and RotateKeyOnDemand in it", "%s rotates at %s", t.key, k.Rotation.NextAt)
	case len(k.Materials)+len(t.calls) > keyengine.MaxOnDemandRotations: // the setup makes every rotation on demand
		return unmodeled("a key with fewer rotations: ask about a new key, which behaves alike",
			"%s has %d key materials", t.key, len(k.Materials))
	case k.Pending != "" && !slices.Contains(k.members[k.Primary].Held, k.Pending):
		return unmodeled("a primary with the key material that is pending rotation: import it there", "it lacks that")
	}
	states := []string{
		keystate.Enabled, keystate.Disabled, keystate.PendingImport, keystate.PendingDeletion,
		keystate.PendingReplicaDeletion,
	}
	for region, own := range k.members {
		expires := func(imported adminapi.Imported) bool {
			return isDue(imported.ValidTo) && slices.Contains(own.Held, imported.ID)
		}
		switch {
		case !slices.Contains(states, own.State):
			return unmodeled("a key that is "+strings.Join(states, ", "), "%s in %s is %s", t.key, region, own.State)
		case slices.ContainsFunc(own.Imports, expires):
			return unmodeled("key material that does not expire inside it: import it with a later ValidTo, and call "+
				"DeleteImportedKeyMaterial in the block", "material of %s expires in %s", t.key, region)
		}
	}
	return nil
}

// config returns the model checker's configuration for the block. The model includes only the Regions that have the
// key or that one of the block's lines names.
func (t *togetherAction) config(r *runner, k *startingKey) (modelcheck.Config, error) {
	c := modelcheck.Config{Calls: slices.Clone(t.calls), Fault: t.fault, Expiry: t.advance > 0}
	// The two lists overlap. The scenario's comes first, so that it sets the order of the Regions.
	for _, region := range slices.Concat(r.scenario.Regions, r.backend.Regions()) {
		isNamed := slices.Contains(t.faultNames, region) || slices.ContainsFunc(t.calls, func(c modelcheck.Call) bool {
			return c.Region == region || c.Target == region
		})
		if (k.members[region] != nil || isNamed) && !slices.Contains(c.Regions, region) {
			c.Regions = append(c.Regions, region)
		}
	}
	if len(c.Regions) > modelcheck.MaxRegions {
		return c, unmodeled(fmt.Sprintf("at most %d Regions", modelcheck.MaxRegions),
			"the key and the block involve %d", len(c.Regions))
	}
	c.Setup = k.setup(c.Regions)

	isImported := k.Origin == family.OriginExternal
	isUnnamed := func(m adminapi.Material) bool { return isImported && k.materialName(m.ID) == "" }
	for i, call := range c.Calls {
		if call.Material == "" {
			continue
		}
		if call.Operation == modelcheck.DeleteMaterial { // the block has a KeyMaterialId
			c.Calls[i].Material = k.names[fmt.Sprint(language.Resolve(call.Material, r.vars))]
		}
		if c.Calls[i].Material == "" || slices.ContainsFunc(k.Materials, isUnnamed) {
			return c, unmodeled("key material that it can recognize: `import` that before the block", "other material")
		}
	}
	return c, nil
}

// setup returns the calls that rebuild the key in the model, which starts empty. They give the primary all its key
// material and its rotation schedule, replicate it, and finally put it into each Region's own state.
func (k *startingKey) setup(regions []string) []modelcheck.Call {
	calls := k.primarySetup()
	var stateChanges, erasures []modelcheck.Call
	for _, region := range regions {
		own := k.members[region]
		if own == nil {
			continue
		}
		if region != k.Primary {
			calls = append(calls, modelcheck.Call{Region: k.Primary, Operation: modelcheck.Replicate, Target: region})
		}
		for _, m := range k.Materials {
			c := k.importCall(region, m)
			isHeld := slices.Contains(own.Held, m.ID)
			if k.Origin == family.OriginExternal && isHeld && region != k.Primary {
				calls = append(calls, c)
			} else if !isHeld && region == k.Primary {
				c.Operation = modelcheck.DeleteMaterial
				if m.ID == k.Current { // only a key that can rotate accepts a KeyMaterialId
					c.Material = ""
				}
				erasures = append(erasures, c)
			}
		}
		switch own.State {
		case family.Disabled.String():
			stateChanges = append(stateChanges, modelcheck.Call{Region: region, Operation: modelcheck.Disable})
		case family.PendingDeletion.String(), family.PendingReplicaDeletion.String():
			stateChanges = append(stateChanges, modelcheck.Call{Region: region, Operation: modelcheck.Schedule})
		}
	}
	return slices.Concat(calls, stateChanges, erasures)
}

func (k *startingKey) primarySetup() []modelcheck.Call {
	calls := []modelcheck.Call{{Region: k.Primary, Operation: modelcheck.Create}}
	if k.Spec != keyspec.SymmetricDefault {
		calls[0].Spec, calls[0].Usage = k.Spec, k.Usage
	}
	if k.Origin == family.OriginExternal {
		calls[0].Operation = modelcheck.CreateExternal
	}
	for i, m := range k.Materials {
		c := k.importCall(k.Primary, m)
		if i > 0 {
			c.ImportType = modelcheck.NewMaterial
		}
		if k.Origin == family.OriginExternal {
			calls = append(calls, c)
		}
		if i > 0 && m.ID != k.Pending {
			calls = append(calls, modelcheck.Call{Region: k.Primary, Operation: modelcheck.Rotate})
		}
	}
	if k.Rotation != nil {
		days := int32(k.Rotation.PeriodDays)
		calls = append(calls, modelcheck.Call{Region: k.Primary, Operation: modelcheck.EnableRotation, Days: days})
	}
	return calls
}

func (k *startingKey) importCall(region string, m adminapi.Material) modelcheck.Call {
	return modelcheck.Call{Region: region, Operation: modelcheck.Import, Material: cmp.Or(k.materialName(m.ID), m.ID)}
}

// authorizer returns a [modelcheck.Config.Authorize] that asks the backend's Regions, and calls fail if it cannot.
func (t *togetherAction) authorizer(ctx context.Context, k *startingKey, fail func(error)) modelcheck.Authorizer {
	return func(c modelcheck.Call, in string, primary bool) error {
		q := t.accessQuery(k, c, in, primary)
		if q.Key == "" { // IAM alone decides, in any Region
			in = k.Primary
		} else if k.members[in] == nil { // the primary stands in for a replica that the block creates
			in, q.Policy = k.Primary, policy.Default(arn.PartitionOf(in), k.Account)
		}
		response, err := k.source.Authorize(ctx, in, q)
		if err != nil {
			fail(err)
		}
		if response.Allowed || response.Soft {
			return nil
		}
		return unmodeled("policies that allow its requests: change them, or name a role with `as`",
			"%s", response.Message)
	}
}

// accessQuery returns a query whether the block's caller may make c, in its own Region or its target.
func (t *togetherAction) accessQuery(k *startingKey, c modelcheck.Call, in string, primary bool) adminapi.Question {
	q := adminapi.Question{Principal: t.caller, Action: "kms:" + c.Operation, Key: k.id}
	if !isRole(t.caller) {
		q.Principal = "arn:" + arn.PartitionOf(in) + ":iam::" + k.Account + ":root"
	}
	q.Context = map[string]string{"aws:SourceIp": "127.0.0.1", "kms:MultiRegionKeyType": "REPLICA"}
	if primary {
		q.Context["kms:MultiRegionKeyType"] = "PRIMARY"
	}
	if in != c.Region { // KMS asks the target on the caller's behalf
		q.Context["kms:ViaService"] = "kms"
	}
	switch {
	case in != c.Region && c.Operation == modelcheck.Replicate:
		q.Action, q.Key = "kms:CreateKey", ""
	case c.Target != "":
		q.Context["kms:"+modelcheck.TargetField(c.Operation)] = c.Target
	case c.Days != 0 && c.Operation == modelcheck.Schedule:
		q.Context["kms:ScheduleKeyDeletionPendingWindowInDays"] = fmt.Sprint(c.Days)
	case c.Days != 0:
		q.Context["kms:RotationPeriodInDays"] = fmt.Sprint(c.Days)
	case c.Operation == modelcheck.Import:
		q.Context["kms:ExpirationModel"] = "KEY_MATERIAL_DOES_NOT_EXPIRE"
	case c.Operation == modelcheck.GetParameters:
		q.Context["kms:WrappingAlgorithm"], q.Context["kms:WrappingKeySpec"] = "RSAES_OAEP_SHA_256", "RSA_2048"
	}
	return q
}

// unmodeled reports a starting state that the model cannot represent.
func unmodeled(need, format string, args ...any) error {
	return &mismatchError{want: "a together block to start from " + need, got: fmt.Sprintf(format, args...)}
}
