package seed

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/keyengine/primitive/keywrap"
	"github.com/meridian-kms/meridian/region/control"
)

// seedPause is the time between two looks at a replica that is being made.
const seedPause = 50 * time.Millisecond

// Planted says what became of a seed file.
type Planted struct {
	Made int `json:"made"` // keys
	Left int `json:"left"` // keys that were there already, or had been deleted
}

// Plant creates the keys of the file that the cluster does not know. An existing key gets only the
// aliases and replicas that it lacks, unless an interrupted run left it with the setup policy.
func (f *File) Plant(ctx context.Context, c *client.Client) (s Planted, err error) {
	for i := range f.Keys {
		k := &f.Keys[i]
		made, err := planter{c, k.Account}.plant(ctx, k)
		if err != nil {
			return s, fmt.Errorf("line %d: key %s: %w", k.Line, k.ID, err)
		}
		if made {
			s.Made++
		} else {
			s.Left++
		}
	}
	return s, nil
}

// planter makes keys as the root of an account.
type planter struct {
	*client.Client
	account string
}

// plant creates k if the cluster does not know it, and reports whether it did.
func (p planter) plant(ctx context.Context, k *Key) (made bool, err error) {
	known, err := p.known(ctx, k)
	if err != nil {
		return false, err
	}
	if !known {
		if made, err = p.make(ctx, k); err != nil {
			return false, err
		}
	}
	unfinished, staged := made, made && k.needsSetupPolicy()
	if !made {
		if staged, err = p.hasSetupPolicy(ctx, k.Region, k.ID); err != nil {
			return false, err
		}
		unfinished = staged
	}
	err = p.configure(ctx, k, unfinished, staged)
	if fault := new(control.Fault); errors.As(err, &fault) && !unfinished {
		// Callers may have changed the key since it was seeded, and a seed file does not undo that.
		p.Note("seed: line %d: key %s is left as it is: %v", k.Line, k.ID, fault)
		return false, nil
	}
	return unfinished, err
}

// configure adds the aliases and replicas that k lacks. An unfinished key also gets its other settings.
// A staged key is an unfinished key that has the setup policy.
func (p planter) configure(ctx context.Context, k *Key, unfinished, staged bool) error {
	primary := k.member()
	if unfinished {
		if err := p.activate(ctx, k, primary, staged); err != nil {
			return err
		}
	}
	if unfinished && k.RotationDays != 0 {
		in := &kmsapi.EnableKeyRotationRequest{KeyId: &k.ID, RotationPeriodInDays: &k.RotationDays}
		if err := p.Call(ctx, k.Region, p.account, "EnableKeyRotation", in, nil); err != nil {
			return err
		}
	}
	for _, name := range k.Aliases {
		if err := p.alias(ctx, k.Region, k.ID, name); err != nil {
			return err
		}
	}
	for i := range k.Replicas {
		if err := p.replica(ctx, k, &k.Replicas[i]); err != nil {
			return err
		}
	}
	if !unfinished {
		return nil
	}
	return p.finish(ctx, k, primary, staged) // last, because only an enabled key can be replicated
}

// activate brings an unfinished primary or replica into the state Enabled, which the other steps need.
func (p planter) activate(ctx context.Context, k *Key, m member, staged bool) error {
	if k.External() && k.Material != nil {
		if err := p.importMaterial(ctx, k, m.region); err != nil {
			return err
		}
	}
	if !staged {
		return nil
	}
	// An interrupted run may have disabled the key before it could replace the setup policy.
	return p.Call(ctx, m.region, p.account, "EnableKey", &kmsapi.EnableKeyRequest{KeyId: &k.ID}, nil)
}

// finish gives a primary or replica its grants and its state. If staged, it then replaces the setup policy.
func (p planter) finish(ctx context.Context, k *Key, m member, staged bool) (err error) {
	done := 0
	if staged && len(m.grants) > 0 {
		// Grants are created in order, so their number shows where an interrupted run stopped.
		if done, err = p.countGrants(ctx, m.region, k.ID); err != nil {
			return err
		}
	}
	for _, g := range m.grants[min(done, len(m.grants)):] {
		grant := *g
		grant.KeyId = &k.ID
		if err := p.Call(ctx, m.region, p.account, "CreateGrant", &grant, nil); err != nil {
			return fmt.Errorf("grant for %s: %w", grantee(g), err)
		}
	}
	if m.disabled {
		if err := p.Call(ctx, m.region, p.account, "DisableKey", &kmsapi.DisableKeyRequest{KeyId: &k.ID}, nil); err != nil {
			return err
		}
	}
	if m.pendingImport && k.Material != nil {
		in := &kmsapi.DeleteImportedKeyMaterialRequest{KeyId: &k.ID}
		if err := p.Call(ctx, m.region, p.account, "DeleteImportedKeyMaterial", in, nil); err != nil {
			return err
		}
	}
	if !staged {
		return nil
	}
	final := cmp.Or(m.policy, new(policy.Default(arn.PartitionOf(m.region), p.account)))
	in := &kmsapi.PutKeyPolicyRequest{KeyId: &k.ID, Policy: final, BypassPolicyLockoutSafetyCheck: new(true)}
	return p.Call(ctx, m.region, p.account, "PutKeyPolicy", in, nil)
}

func (p planter) countGrants(ctx context.Context, region, id string) (int, error) {
	in, count := &kmsapi.ListGrantsRequest{KeyId: &id}, 0
	for {
		var page kmsapi.ListGrantsResponse
		if err := p.Call(ctx, region, p.account, "ListGrants", in, &page); err != nil {
			return 0, err
		}
		count += len(page.Grants)
		if in.Marker = page.NextMarker; in.Marker == nil {
			return count, nil
		}
	}
}

// known says whether any Region has the key already. It asks all Regions, because the primary may have moved, and a new key would be
// a second one with the same id.
func (p planter) known(ctx context.Context, k *Key) (bool, error) {
	if k.Create.MultiRegion == nil {
		return false, nil // its leader finds out
	}
	for _, r := range p.File.Regions {
		err := p.Call(ctx, r.Name, p.account, "DescribeKey", &kmsapi.DescribeKeyRequest{KeyId: new(k.ID)}, nil)
		if err == nil || client.IsFault(err, kmsapi.AccessDeniedException) { // a key policy may exclude the root
			return true, nil
		}
		if !client.IsFault(err, kmsapi.NotFoundException) {
			return false, fmt.Errorf("look for it in %s: %w", r.Name, err)
		}
	}
	return false, nil
}

// make makes the key itself.
func (p planter) make(ctx context.Context, k *Key) (made bool, err error) {
	r, err := p.Region(k.Region)
	if err != nil {
		return false, err
	}
	leader, err := p.Leader(ctx, r)
	if err != nil {
		return false, err
	}
	create := *k.Create
	create.BypassPolicyLockoutSafetyCheck = new(true) // the policy may name only people whom this cluster does not know
	if k.needsSetupPolicy() {
		create.Policy = p.setupPolicy(k.Region)
	}
	request, err := json.Marshal(&create)
	if err != nil {
		return false, err
	}
	asked := control.SeedKey{Account: p.account, KeyID: k.ID, Request: request}
	if !k.External() {
		asked.Material = k.Material
	}
	answer, err := leader.SeedKey(ctx, asked)
	if err == nil && answer.Fault != nil {
		err = answer.Fault
	}
	return answer.Made, err
}

// importMaterial imports the material of k in one Region. It wraps with RSA and AES, because RSA
// alone cannot wrap material as long as an RSA or P-521 private key.
func (p planter) importMaterial(ctx context.Context, k *Key, region string) error {
	var with kmsapi.GetParametersForImportResponse
	err := p.Call(ctx, region, p.account, "GetParametersForImport", &kmsapi.GetParametersForImportRequest{
		KeyId: new(k.ID), WrappingAlgorithm: new(kmsapi.AlgorithmSpec("RSA_AES_KEY_WRAP_SHA_256")), WrappingKeySpec: new(kmsapi.WrappingKeySpec("RSA_2048")),
	}, &with)
	if err != nil {
		return err
	}
	parsed, err := x509.ParsePKIXPublicKey(with.PublicKey)
	if err != nil {
		return fmt.Errorf("wrapping key: %w", err)
	}
	public, ok := parsed.(*rsa.PublicKey)
	if !ok {
		return fmt.Errorf("wrapping key: a %T", parsed)
	}
	aesKey := make([]byte, 32)
	defer clear(aesKey)
	rand.Read(aesKey) // never fails
	wrappedKey, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, public, aesKey, nil)
	if err != nil {
		return fmt.Errorf("wrap the AES key: %w", err)
	}
	wrappedMaterial, err := keywrap.Wrap(aesKey, k.Material)
	if err != nil {
		return fmt.Errorf("wrap the material: %w", err)
	}
	return p.Call(ctx, region, p.account, "ImportKeyMaterial", &kmsapi.ImportKeyMaterialRequest{
		KeyId: new(k.ID), ImportToken: with.ImportToken, EncryptedKeyMaterial: append(wrappedKey, wrappedMaterial...),
		ExpirationModel: new(kmsapi.ExpirationModelType("KEY_MATERIAL_DOES_NOT_EXPIRE")),
	}, nil)
}

// alias makes an alias of a key. If the alias leads to another key, that is an error: aliases are never moved.
func (p planter) alias(ctx context.Context, region, keyID, name string) error {
	err := p.Call(ctx, region, p.account, "CreateAlias", &kmsapi.CreateAliasRequest{AliasName: &name, TargetKeyId: &keyID}, nil)
	if !client.IsFault(err, kmsapi.AlreadyExistsException) {
		return err
	}
	var d kmsapi.DescribeKeyResponse
	if asked := p.Call(ctx, region, p.account, "DescribeKey", &kmsapi.DescribeKeyRequest{KeyId: &name}, &d); asked != nil {
		return asked
	}
	if there := *d.KeyMetadata.KeyId; there != keyID {
		return fmt.Errorf("%w It leads to key %s; delete it, or take it out of the file", err, there)
	}
	return nil
}

// replica makes a replica and its aliases. It waits for the replica, because an alias needs its key.
func (p planter) replica(ctx context.Context, k *Key, x *Replica) error {
	request := *x.Replicate
	request.BypassPolicyLockoutSafetyCheck = new(true)
	m, staged := x.member(), validPolicy(request.Policy)
	if staged {
		request.Policy = p.setupPolicy(x.Region)
	}
	err := p.SeedCall(ctx, k.Region, p.account, "ReplicateKey", &request, nil)
	unfinished := err == nil
	if err != nil && !client.IsFault(err, kmsapi.AlreadyExistsException) {
		return err
	}
	for {
		var d kmsapi.DescribeKeyResponse
		err := p.Call(ctx, x.Region, p.account, "DescribeKey", &kmsapi.DescribeKeyRequest{KeyId: new(k.ID)}, &d)
		if err == nil && *d.KeyMetadata.KeyState != "Creating" || !unfinished && client.IsFault(err, kmsapi.AccessDeniedException) {
			break
		}
		if err != nil && !client.IsFault(err, kmsapi.NotFoundException) {
			return err
		}
		if client.Wait(ctx, seedPause) != nil {
			return fmt.Errorf("%w: its replica in %s is not there yet", client.ErrUnknown, x.Region)
		}
	}
	if !unfinished {
		if staged, err = p.hasSetupPolicy(ctx, x.Region, k.ID); err != nil {
			return err
		}
		unfinished = staged
	}
	for _, name := range x.Aliases {
		err := p.alias(ctx, x.Region, k.ID, name)
		if !unfinished && client.IsFault(err, kmsapi.AccessDeniedException) { // must not keep the primary from being finished
			p.Note("seed: line %d: the replica in %s is left as it is: %v", x.Line, x.Region, err)
			return nil
		}
		if err != nil {
			return err
		}
	}
	if !unfinished {
		return nil
	}
	if err := p.activate(ctx, k, m, staged); err != nil {
		return err
	}
	return p.finish(ctx, k, m, staged)
}
