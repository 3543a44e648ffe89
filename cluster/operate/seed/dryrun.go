package seed

import (
	"errors"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// dryRun is a key in an in-memory key engine. [From] tries every exported setting on this key, so
// that the engine itself decides what a cluster will accept.
type dryRun struct {
	view  *keyengine.View
	facts keyengine.Facts
}

// Inputs that a server would generate.
const unusedKeyID = "00000000-0000-0000-0000-000000000000"

var placeholderMaterial = keyengine.NewMaterial{ID: family.MaterialID{1}}

// newDryRun creates an enabled in-memory key from the CreateKey request in.
func newDryRun(region, account, id string, in kmsapi.CreateKeyRequest) (*dryRun, error) {
	place := keyengine.Place{Partition: arn.PartitionOf(region), Region: region}
	if err := kmsapi.Validate(&in); err != nil {
		return nil, err
	}
	if _, err := keyengine.NewKeySpec(place, &in); err != nil {
		return nil, err
	}
	in.Origin = nil // a key that waits for an import would reject grants
	state := new(rows.Memory)
	keyengine.Evolve(state, place, keyengine.LevelRaised{Level: keyengine.FeatureLevel})
	d := &dryRun{
		view:  keyengine.NewView(state, place),
		facts: keyengine.Facts{Caller: kmsapi.Principal{Account: account}, Seeding: true},
	}
	create := keyengine.CreateKey{Request: &in, KeyID: id, Material: placeholderMaterial}
	created, err := keyengine.Decide(d.view, d.facts, create)
	if err != nil {
		return nil, err
	}
	for _, event := range created.Events {
		keyengine.Evolve(state, place, event)
	}
	return d, nil
}

// try returns the error with which a cluster would reject the command and its request. It changes nothing.
func (d *dryRun) try(request kmsapi.Input, command keyengine.Command) error {
	if err := kmsapi.Validate(request); err != nil {
		return err
	}
	_, err := keyengine.Decide(d.view, d.facts, command)
	return err
}

// Check returns the first error that [File.Apply] would meet in any cluster that lacks the key, such as a malformed
// policy. Call it after AssignRegions.
func (f *File) Check() error {
	for i := range f.Keys {
		k := &f.Keys[i]
		if err := k.check(k.member()); err != nil {
			return fmt.Errorf("line %d: key %s: %w", k.Line, k.ID, err)
		}
		for _, x := range k.Replicas {
			if err := k.check(x.member()); err != nil {
				return fmt.Errorf("line %d: key %s: %w", x.Line, k.ID, err)
			}
		}
	}
	return nil
}

// check tries the settings of m, the primary or a replica of k.
func (k *Key) check(m member) error {
	if m.policy != nil { // whether its principals exist depends on the cluster
		if err := policy.Diagnose(*m.policy); err != nil {
			return fmt.Errorf("%s: %w", kmsapi.MalformedPolicyDocumentException, err)
		}
	}
	if len(m.tags)+len(m.aliases)+len(m.grants) == 0 && k.RotationDays == 0 {
		return nil
	}
	create := *k.Create
	create.Policy, create.Tags = nil, m.tags
	d, err := newDryRun(m.region, k.Account, k.ID, create)
	if err != nil {
		return err
	}
	for _, name := range m.aliases {
		in := &kmsapi.CreateAliasRequest{AliasName: &name, TargetKeyId: &k.ID}
		if err := d.try(in, keyengine.CreateAlias{Request: in}); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	for _, g := range m.grants {
		in := *g
		in.KeyId = &k.ID
		if err := d.try(&in, keyengine.CreateGrant{Request: &in, GrantID: strings.Repeat("0", 64)}); err != nil {
			return fmt.Errorf("grant for %s: %w", grantee(g), err)
		}
	}
	if k.RotationDays == 0 {
		return nil
	}
	if k.External() { // the dry run's key is not
		return errors.New("a key with origin EXTERNAL cannot have rotationPeriodInDays")
	}
	in := &kmsapi.EnableKeyRotationRequest{KeyId: &k.ID, RotationPeriodInDays: &k.RotationDays}
	return d.try(in, keyengine.EnableKeyRotation{Request: in})
}
