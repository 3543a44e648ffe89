package keyengine

import (
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// DescribeKey returns a key's metadata. It is allowed in every key state.
func (v *View) DescribeKey(f Facts, in *kmsapi.DescribeKeyRequest) (*kmsapi.DescribeKeyResponse, error) {
	t, err := v.resolve(f, "DescribeKey", val(in.KeyId), byKeyOrAlias)
	if err != nil {
		return nil, err
	}
	return &kmsapi.DescribeKeyResponse{KeyMetadata: t.metadata()}, nil
}

// metadata builds the key's KeyMetadata for an API response.
func (t *target) metadata() *kmsapi.KeyMetadata {
	m := t.customerMetadata()
	if t.managed() {
		m.KeyManager = new(kmsapi.KeyManagerType("AWS"))
	}
	return m
}

// customerMetadata builds KeyMetadata on the assumption that the key is customer managed.
func (t *target) customerMetadata() *kmsapi.KeyMetadata {
	reported := t.local.Record
	reported.Primary = t.local.ReportedPrimary()
	m := sharedMetadata(t.view.place, t.view.place.Region, t.ref, &reported)
	state, key := t.apiState(), t.key()
	m.CreationDate = timestamp(key.CreatedAt)
	m.Description = new(key.Description)
	m.Enabled = new(state == kmsapi.KeyStateEnabled)
	m.KeyState = new(state)
	switch t.local.State {
	case family.Creating:
		m.CurrentKeyMaterialId = nil
	case family.PendingDeletion:
		m.DeletionDate = timestamp(t.local.DeletionAt)
	case family.PendingReplicaDeletion:
		m.PendingDeletionWindowInDays = new(int32(t.local.WindowDays))
	}
	t.describeImports(m)
	t.describeStore(m)
	return m
}

// apiState returns the KeyState for API responses, including the derived states Updating and
// Unavailable.
func (t *target) apiState() kmsapi.KeyState {
	switch {
	case t.local.Updating && t.local.State == family.Enabled:
		return kmsapi.KeyStateUpdating
	case t.unavailable():
		return kmsapi.KeyStateUnavailable
	}
	return kmsapi.KeyState(t.local.State.String())
}

// sharedMetadata builds the KeyMetadata fields that come from the replicated key record, for the
// key in the given Region.
func sharedMetadata(p Place, region string, ref Ref, r *family.Record) *kmsapi.KeyMetadata {
	m := &kmsapi.KeyMetadata{
		AWSAccountId:          new(ref.Account),
		KeyId:                 new(ref.KeyID),
		Arn:                   new(p.keyARN(region, ref)),
		KeyUsage:              new(kmsapi.KeyUsageType(r.Usage)),
		Origin:                new(kmsapi.OriginType(r.Origin)),
		KeyManager:            new(kmsapi.KeyManagerType("CUSTOMER")),
		KeySpec:               new(kmsapi.KeySpec(r.Spec)),
		CustomerMasterKeySpec: new(kmsapi.CustomerMasterKeySpec(r.Spec)),
		MultiRegion:           new(r.Multi),
	}
	describeAlgorithms(m, r)
	spec, _ := keyspec.Lookup(r.Spec)
	if r.Multi {
		m.MultiRegionConfiguration = configuration(p, region, ref, r)
	}
	if spec.Rotates && !r.Current.IsZero() && !inCustomStore(r.Origin) { // only rotatable keys expose a material ID
		m.CurrentKeyMaterialId = new(r.Current.String())
	}
	return m
}

func describeAlgorithms(m *kmsapi.KeyMetadata, r *family.Record) {
	spec, _ := keyspec.Lookup(r.Spec)
	usage, _ := spec.Usage(r.Usage)
	for _, name := range usage.Names() {
		switch r.Usage {
		case keyspec.EncryptDecrypt:
			m.EncryptionAlgorithms = append(m.EncryptionAlgorithms, kmsapi.EncryptionAlgorithmSpec(name))
		case keyspec.SignVerify:
			m.SigningAlgorithms = append(m.SigningAlgorithms, kmsapi.SigningAlgorithmSpec(name))
		case keyspec.MAC:
			m.MacAlgorithms = append(m.MacAlgorithms, kmsapi.MacAlgorithmSpec(name))
		case keyspec.KeyAgreement:
			m.KeyAgreementAlgorithms = append(m.KeyAgreementAlgorithms, kmsapi.KeyAgreementAlgorithmSpec(name))
		case keyspec.Encapsulation:
			m.EncapsulationAlgorithms = append(m.EncapsulationAlgorithms, kmsapi.EncapsulationAlgorithmSpec(name))
		}
	}
}

// configuration builds a key's MultiRegionConfiguration. Replicas that are pending deletion are
// still listed.
func configuration(p Place, region string, ref Ref, r *family.Record) *kmsapi.MultiRegionConfiguration {
	member := func(region string) kmsapi.MultiRegionKey {
		return kmsapi.MultiRegionKey{Arn: new(p.keyARN(region, ref)), Region: new(region)}
	}
	c := &kmsapi.MultiRegionConfiguration{
		MultiRegionKeyType: new(kmsapi.MultiRegionKeyType("REPLICA")),
		PrimaryKey:         new(member(r.Primary)),
		ReplicaKeys:        []kmsapi.MultiRegionKey{},
	}
	if r.Primary == region {
		c.MultiRegionKeyType = new(kmsapi.MultiRegionKeyType("PRIMARY"))
	}
	for _, m := range r.Members {
		if !m.Gone && m.Region != r.Primary {
			c.ReplicaKeys = append(c.ReplicaKeys, member(m.Region))
		}
	}
	return c
}

func timestamp(ms int64) *kmsapi.Timestamp { return new(kmsapi.Timestamp(ms)) }
