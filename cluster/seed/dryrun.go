package seed

import (
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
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
