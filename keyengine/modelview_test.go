package keyengine_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// This file renders a Region's client-visible state from the model and from the engine in one text
// format, for comparison.

// show renders the model's state of a Region as text.
func (m *model) show(region string) string {
	var out strings.Builder
	for _, name := range slices.Sorted(maps.Keys(m.aliases[region])) {
		a := m.aliases[region][name]
		fmt.Fprintf(&out, "%s -> %s made %d moved %d\n", name, a.key, a.created, a.updated)
	}
	for _, id := range slices.Sorted(maps.Keys(m.keys[region])) {
		k := m.keys[region][id]
		fmt.Fprintf(&out, "%s %s %s managed=%t created %d deletion %d window %d %q current %s\n",
			id, k.spec, k.shown(), k.managed, k.created, k.deletion, k.pendingWindow(), k.text, k.currentShown())
		fmt.Fprintf(&out, "  enabled=%t use %s imported %s\n", k.shown() == "Enabled", m.use(k), k.expiry())
		if k.multi {
			replicas := slices.DeleteFunc(slices.Clone(k.members), func(r string) bool { return r == k.primary })
			fmt.Fprintf(&out, "  primary=%t %s replicas %v\n", k.primary == region, k.primary, replicas)
		}
		text := policy.Layout(k.policy, nil)
		if text == "" {
			text = policy.Default("aws", account)
		}
		if k.managed {
			text = ""
		}
		fmt.Fprintf(&out, "  tags %v policy %q\n", k.tags, text)
		k.showRotation(&out, region, m.now)
		for _, id := range slices.Sorted(maps.Keys(k.grants)) {
			g := k.grants[id]
			fmt.Fprintf(&out, "  grant %s to %s retired by %q named %q of %v under %s made %d\n", id, g.grantee, g.retiring, g.name, slices.Sorted(slices.Values(g.ops)), g.constraints, g.created)
		}
	}
	return out.String()
}

func (k *modelKey) pendingWindow() int {
	if k.state == "PendingReplicaDeletion" {
		return k.window
	}
	return 0
}

func (k *modelKey) currentShown() string {
	if k.spec == "SYMMETRIC_DEFAULT" && k.state != "Creating" {
		return k.current
	}
	return ""
}

// expiry formats the earliest expiration of the key's imported materials, ignoring material pending
// rotation.
func (k *modelKey) expiry() string {
	earliest, any := int64(0), false
	for id, until := range k.held {
		if id == k.pending || k.state == "PendingImport" {
			continue
		}
		any = true
		if until != 0 && (earliest == 0 || until < earliest) {
			earliest = until
		}
	}
	if !k.external || !any {
		return "-"
	}
	return fmt.Sprint(earliest)
}

func (k *modelKey) showRotation(out *strings.Builder, region string, now int64) {
	period, next, began := k.period, k.next, int64(0)
	if k.state == "PendingDeletion" || k.managed && now < k.created+day {
		period = 0
	}
	if period == 0 {
		next = 0
	}
	if !k.external {
		began = k.pendingAt
	}
	for _, mat := range k.materials {
		if mat.id == k.pending && mat.rotationType == "AUTOMATIC" {
			began = 0
		}
	}
	fmt.Fprintf(out, "  rotates %d next %d on demand since %d\n", period, next, began)
	if k.spec != "SYMMETRIC_DEFAULT" {
		fmt.Fprintf(out, "  materials ValidationException\n")
		return
	}
	for _, mat := range k.materials {
		state := "NON_CURRENT"
		switch {
		case mat.id == k.current:
			state = "CURRENT"
		case mat.id == k.pending && !k.external:
			continue
		case mat.id == k.pending && k.multi && !k.everywhere(region, mat.id):
			state = "PENDING_MULTI_REGION_IMPORT_AND_ROTATION"
		case mat.id == k.pending:
			state = "PENDING_ROTATION"
		}
		imported := ""
		until, here := k.held[mat.id]
		if at, expired := k.expired[mat.id]; expired && now < max(at, mat.rotated)+5*60_000 {
			until, here = at, true
		}
		if k.external {
			imported = fmt.Sprintf("%t %d %q", here, until, mat.text)
		}
		fmt.Fprintf(out, "  material %s %s %s %d %s\n", mat.id, state, mat.rotationType, mat.rotated, imported)
	}
}

// outcomeOf returns an API error's code, the text of any other error, or "" for nil.
func outcomeOf(err error) string {
	var f *kmsapi.Error
	switch {
	case err == nil:
		return ""
	case errors.As(err, &f):
		return f.Code
	}
	return err.Error()
}

// val returns *p, or the zero value if p is nil.
func val[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}

// mustRead runs a read-only operation that must succeed and returns its response.
func mustRead[T any](t tb, fx *fixture, r *testRegion, op string, in map[string]any) T {
	t.Helper()
	reply, _, err := fx.call(r, account, op, asJSON(t, in))
	if err != nil {
		t.Fatalf("%s %s %v: %v", r.place.Region, op, in, err)
	}
	return reply.(T)
}

// showEngine renders a Region's state as text, using the engine's read operations.
func showEngine(t tb, fx *fixture, r *testRegion) string {
	t.Helper()
	var out strings.Builder
	for _, a := range mustRead[*kmsapi.ListAliasesResponse](t, fx, r, "ListAliases", map[string]any{"Limit": 100}).Aliases {
		if a.TargetKeyId != nil {
			fmt.Fprintf(&out, "%s -> %s made %d moved %d\n", *a.AliasName, *a.TargetKeyId, *a.CreationDate, *a.LastUpdatedDate)
		}
	}
	for _, k := range mustRead[*kmsapi.ListKeysResponse](t, fx, r, "ListKeys", map[string]any{}).Keys {
		showEngineKey(t, fx, r, *k.KeyId, &out)
	}
	return out.String()
}

func showEngineKey(t tb, fx *fixture, r *testRegion, id string, out *strings.Builder) {
	t.Helper()
	in := map[string]any{"KeyId": id}
	d := mustRead[*kmsapi.DescribeKeyResponse](t, fx, r, "DescribeKey", in).KeyMetadata
	managed := val(d.KeyManager) == "AWS"
	fmt.Fprintf(out, "%s %s %s managed=%t created %d deletion %d window %d %q current %s\n", val(d.KeyId), val(d.KeySpec), val(d.KeyState),
		managed, val(d.CreationDate), val(d.DeletionDate), val(d.PendingDeletionWindowInDays), describedText(d, managed), val(d.CurrentKeyMaterialId))
	_, useErr := r.view().Use(fx.factsAt(r, account), "Encrypt", id)
	imported := "-"
	if d.ExpirationModel != nil {
		imported = fmt.Sprint(int64(val(d.ValidTo)))
	}
	fmt.Fprintf(out, "  enabled=%t use %s imported %s\n", *d.Enabled, outcomeOf(useErr), imported)
	if c := d.MultiRegionConfiguration; c != nil {
		replicas := []string{}
		for _, r := range c.ReplicaKeys {
			replicas = append(replicas, *r.Region)
		}
		fmt.Fprintf(out, "  primary=%t %s replicas %v\n", *c.MultiRegionKeyType == "PRIMARY", *c.PrimaryKey.Region, replicas)
	}
	tags := map[string]string{}
	for _, tag := range mustRead[*kmsapi.ListResourceTagsResponse](t, fx, r, "ListResourceTags", in).Tags {
		tags[*tag.TagKey] = *tag.TagValue
	}
	text := *mustRead[*kmsapi.GetKeyPolicyResponse](t, fx, r, "GetKeyPolicy", in).Policy
	if managed {
		text = ""
	}
	fmt.Fprintf(out, "  tags %v policy %q\n", tags, text)
	showEngineRotation(t, fx, r, in, out)
	for _, g := range mustRead[*kmsapi.ListGrantsResponse](t, fx, r, "ListGrants", map[string]any{"KeyId": id, "Limit": 100}).Grants {
		fmt.Fprintf(out, "  grant %s to %s retired by %q named %q of %v under %s made %d\n", *g.GrantId, *g.GranteePrincipal,
			val(g.RetiringPrincipal), *g.Name, g.Operations, constraintsShown(g.Constraints), *g.CreationDate)
	}
}

// describedText returns the key's description, or "" for an AWS managed key, whose description is
// not modeled.
func describedText(m *kmsapi.KeyMetadata, managed bool) string {
	if managed {
		return ""
	}
	return val(m.Description)
}

func constraintsShown(c *kmsapi.GrantConstraints) string {
	all := map[string]map[string]string{}
	if c != nil && c.EncryptionContextEquals != nil {
		all["EncryptionContextEquals"] = c.EncryptionContextEquals
	}
	if c != nil && c.EncryptionContextSubset != nil {
		all["EncryptionContextSubset"] = c.EncryptionContextSubset
	}
	if len(all) == 0 {
		return ""
	}
	return fmt.Sprint(all)
}

func showEngineRotation(t tb, fx *fixture, region *testRegion, in map[string]any, out *strings.Builder) {
	t.Helper()
	r := mustRead[*kmsapi.GetKeyRotationStatusResponse](t, fx, region, "GetKeyRotationStatus", in)
	fmt.Fprintf(out, "  rotates %d next %d on demand since %d\n", val(r.RotationPeriodInDays), val(r.NextRotationDate), val(r.OnDemandRotationStartDate))
	if *r.KeyRotationEnabled != (r.RotationPeriodInDays != nil) {
		t.Errorf("rotation is enabled: %t, but has a period: %t", *r.KeyRotationEnabled, r.RotationPeriodInDays != nil)
	}
	reply, _, err := fx.call(region, account, "ListKeyRotations", asJSON(t, map[string]any{"KeyId": in["KeyId"], "IncludeKeyMaterial": "ALL_KEY_MATERIAL"}))
	if err != nil {
		fmt.Fprintf(out, "  materials %s\n", outcomeOf(err))
		return
	}
	for _, e := range reply.(*kmsapi.ListKeyRotationsResponse).Rotations {
		imported := ""
		if e.ImportState != nil {
			imported = fmt.Sprintf("%t %d %q", *e.ImportState == "IMPORTED", val(e.ValidTo), val(e.KeyMaterialDescription))
		}
		fmt.Fprintf(out, "  material %s %s %s %d %s\n", *e.KeyMaterialId, *e.KeyMaterialState, val(e.RotationType), val(e.RotationDate), imported)
	}
}
