package seed

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/keyimport"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/keyengine/primitive/keywrap"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// seeder creates one seed key, acting as the root user of the key's account.
type seeder struct {
	leaders  *LeaderCache
	replicas *replicaWaits
	account  string
	note     func(format string, args ...any)

	onExisting func(region, account string, names []string) // see File.OnExisting
}

// reportExisting reports a finished primary or replica of k that has all its aliases.
func (s seeder) reportExisting(k *Key, region string, aliases []string) {
	if s.onExisting != nil {
		s.onExisting(region, k.Account, append([]string{k.ID}, aliases...))
	}
}

// call sends a KMS request to a Region's leader. It returns an API error as a wrapped
// *adminapi.APIError.
func (s seeder) call(ctx context.Context, region, operation string, in, out any) error {
	input, err := json.Marshal(in)
	if err != nil {
		return err
	}
	request := adminapi.Call{Account: s.account, Operation: operation, Input: input, Seeding: true}
	var resp adminapi.CallResponse
	err = s.leaders.Do(ctx, region, func(ctx context.Context, leader *adminapi.Client) (err error) {
		resp, err = leader.Call(ctx, request)
		return err
	})
	if err == nil {
		err = resp.Decode(out)
	}
	if err != nil {
		return fmt.Errorf("%s in %s: %w", operation, region, err)
	}
	return nil
}

// seedKey creates and configures k if necessary, and reports whether it created or completed the
// key. A key is in one of three states:
//
//   - missing: it is created and gets all its settings;
//   - unfinished: it still has the temporary setup policy of an interrupted run, and gets all its settings;
//   - finished: it gets only the aliases and replicas that it lacks.
func (s seeder) seedKey(ctx context.Context, k *Key) (created bool, err error) {
	if k.managedAlias != "" {
		return s.send(ctx, k.Region, adminapi.SeedKey{Account: s.account, KeyID: k.ID, ManagedAlias: k.managedAlias})
	}
	exists, err := s.exists(ctx, k)
	if err != nil {
		return false, err
	}
	if !exists {
		created, err = s.create(ctx, k) // false if the Region's leader finds that the key exists after all
		if err != nil {
			return false, err
		}
	}
	if created {
		return true, s.configure(ctx, k, k.needsSetupPolicy())
	}
	unfinished, err := s.hasSetupPolicy(ctx, k.Region, k.ID)
	if err != nil {
		return false, err
	}
	if unfinished {
		const onSetupPolicy = true
		return true, s.configure(ctx, k, onSetupPolicy)
	}

	// Since the key was seeded, callers may have changed it or blocked its replication. A seed file does
	// not undo that, so those failures are only noted.
	err = s.addAliases(ctx, k)
	if err == nil {
		s.reportExisting(k, k.Region, k.Aliases)
		err = s.addReplicas(ctx, k)
	}
	if err == nil {
		return false, nil
	}
	if apiErr, ok := errors.AsType[*adminapi.APIError](err); ok {
		err = apiErr // note the API error without its wrapping
	} else if !errors.Is(err, errNoReplica) {
		return false, err
	}
	s.note("seed: line %d: key %s is left as it is: %v", k.Line, k.ID, err)
	return false, nil
}

// configure applies all settings of a new or unfinished key. onSetupPolicy means that the key still has
// the temporary policy used during seeding.
func (s seeder) configure(ctx context.Context, k *Key, onSetupPolicy bool) error {
	primary := k.member()
	if err := s.activate(ctx, k, primary, onSetupPolicy); err != nil {
		return err
	}
	if err := s.rotate(ctx, k); err != nil {
		return err
	}
	if k.RotationDays != 0 {
		in := &kmsapi.EnableKeyRotationRequest{KeyId: &k.ID, RotationPeriodInDays: &k.RotationDays}
		if err := s.call(ctx, k.Region, "EnableKeyRotation", in, nil); err != nil {
			return err
		}
	}
	if err := s.addAliases(ctx, k); err != nil {
		return err
	}
	if err := s.addReplicas(ctx, k); err != nil {
		return err
	}
	return s.finish(ctx, k, primary, onSetupPolicy) // last, because only an enabled key can be replicated
}

// addAliases adds the aliases that k's primary lacks.
func (s seeder) addAliases(ctx context.Context, k *Key) error {
	for _, name := range k.Aliases {
		add := func() error { return s.alias(ctx, k.Region, k.ID, name) }
		if err := s.retryAfterRecovery(ctx, k, add); err != nil {
			return err
		}
	}
	return nil
}

// addReplicas adds the replicas that k lacks, and their aliases.
func (s seeder) addReplicas(ctx context.Context, k *Key) error {
	for i := range k.Replicas {
		add := func() error { return s.replica(ctx, k, &k.Replicas[i]) }
		if err := s.retryAfterRecovery(ctx, k, add); err != nil {
			return err
		}
	}
	return nil
}

// activate brings an unfinished primary or replica into the state Enabled, which the other steps need.
func (s seeder) activate(ctx context.Context, k *Key, m member, onSetupPolicy bool) error {
	if m.pendingDeletion { // an interrupted run may have scheduled it
		err := s.call(ctx, m.region, "CancelKeyDeletion", &kmsapi.CancelKeyDeletionRequest{KeyId: &k.ID}, nil)
		if err != nil && !client.IsAPIError(err, kmsapi.KMSInvalidStateException) {
			return err
		}
	}
	if k.External() && k.Material != nil {
		if err := s.importMaterial(ctx, k, m.region); err != nil {
			return err
		}
	}
	if !onSetupPolicy {
		return nil
	}
	// An interrupted run may have disabled the key before it could replace the temporary setup
	// policy.
	return s.call(ctx, m.region, "EnableKey", &kmsapi.EnableKeyRequest{KeyId: &k.ID}, nil)
}

// finish performs the last steps of seeding m, the primary or a replica of k: it creates the grants and
// sets the key state. onSetupPolicy means that m has the temporary policy that allows these steps and marks
// it as unfinished. finish then replaces that policy with m's own, or with the default policy.
func (s seeder) finish(ctx context.Context, k *Key, m member, onSetupPolicy bool) (err error) {
	done := 0
	if onSetupPolicy && len(m.grants) > 0 {
		// Grants are created in order, so their number shows where an interrupted run stopped.
		done, err = s.countGrants(ctx, m.region, k.ID)
		if err != nil {
			return err
		}
	}
	for _, g := range m.grants[min(done, len(m.grants)):] {
		grant := *g
		grant.KeyId = &k.ID
		if err := s.call(ctx, m.region, "CreateGrant", &grant, nil); err != nil {
			return fmt.Errorf("grant for %s: %w", grantee(g), err)
		}
	}
	if m.disabled {
		if err := s.call(ctx, m.region, "DisableKey", &kmsapi.DisableKeyRequest{KeyId: &k.ID}, nil); err != nil {
			return err
		}
	}
	if m.pendingImport && k.Material != nil { // undo the import that the earlier steps needed
		in := &kmsapi.DeleteImportedKeyMaterialRequest{KeyId: &k.ID}
		if err := s.call(ctx, m.region, "DeleteImportedKeyMaterial", in, nil); err != nil {
			return err
		}
	}
	if m.pendingDeletion {
		in := &kmsapi.ScheduleKeyDeletionRequest{KeyId: &k.ID}
		if err := s.call(ctx, m.region, "ScheduleKeyDeletion", in, nil); err != nil {
			return err
		}
	}
	if !onSetupPolicy {
		return nil
	}
	final := cmp.Or(m.policy, new(policy.Default(arn.PartitionOf(m.region), s.account)))
	in := &kmsapi.PutKeyPolicyRequest{KeyId: &k.ID, Policy: final, BypassPolicyLockoutSafetyCheck: new(true)}
	return s.call(ctx, m.region, "PutKeyPolicy", in, nil)
}

func (s seeder) countGrants(ctx context.Context, region, id string) (int, error) {
	in, count := &kmsapi.ListGrantsRequest{KeyId: &id}, 0
	for {
		var page kmsapi.ListGrantsResponse
		if err := s.call(ctx, region, "ListGrants", in, &page); err != nil {
			return 0, err
		}
		count += len(page.Grants)
		if in.Marker = page.NextMarker; in.Marker == nil {
			return count, nil
		}
	}
}

// exists reports whether a multi-Region key exists in any Region. It checks them all because the
// primary may have moved, and creating the key again would duplicate its ID.
func (s seeder) exists(ctx context.Context, k *Key) (bool, error) {
	if k.Create.MultiRegion == nil {
		return false, nil // the Region's leader detects single-Region duplicates
	}
	for _, r := range s.leaders.client.Layout.Regions {
		err := s.call(ctx, r.Name, "DescribeKey", &kmsapi.DescribeKeyRequest{KeyId: new(k.ID)}, nil)
		if err == nil || client.IsAPIError(err, kmsapi.AccessDeniedException) { // a key policy may exclude the root
			return true, nil
		}
		if !client.IsAPIError(err, kmsapi.NotFoundException) {
			return false, fmt.Errorf("check whether the key exists in %s: %w", r.Name, err)
		}
	}
	return false, nil
}

// create sends the key to the Raft leader of its Region, and reports whether the leader created it.
func (s seeder) create(ctx context.Context, k *Key) (created bool, err error) {
	create := *k.Create
	create.BypassPolicyLockoutSafetyCheck = new(true) // the policy may name only unknown principals
	if k.needsSetupPolicy() {
		create.Policy = s.setupPolicy(k.Region)
	}
	request, err := json.Marshal(&create)
	if err != nil {
		return false, err
	}
	seedRequest := adminapi.SeedKey{Account: s.account, KeyID: k.ID, Request: request}
	if !k.External() {
		seedRequest.Material = k.Material
	}
	return s.send(ctx, k.Region, seedRequest)
}

// rotate gives k its later materials.
func (s seeder) rotate(ctx context.Context, k *Key) error {
	for i, material := range k.rotations {
		request := adminapi.SeedKey{Account: s.account, KeyID: k.ID, Material: material, Rotation: i + 1}
		if _, err := s.send(ctx, k.Region, request); err != nil {
			return err
		}
	}
	return nil
}

func (s seeder) send(ctx context.Context, region string, request adminapi.SeedKey) (created bool, err error) {
	var resp adminapi.Seeded
	err = s.leaders.Do(ctx, region, func(ctx context.Context, leader *adminapi.Client) (err error) {
		resp, err = leader.SeedKey(ctx, request)
		return err
	})
	if err == nil && resp.Err != nil {
		err = resp.Err
	}
	return resp.Created, err
}

// importMaterial imports the material of k in one Region. It wraps a private key with RSA and AES,
// because RSA alone cannot wrap material as long as an RSA or P-521 key. Other keys allow only RSA.
func (s seeder) importMaterial(ctx context.Context, k *Key, region string) error {
	algorithm, wrap := kmsapi.AlgorithmSpec("RSAES_OAEP_SHA_256"), keyimport.Wrap
	if spec, _ := keyspec.Lookup(spec(k)); spec.Class == keyspec.Asymmetric {
		algorithm, wrap = "RSA_AES_KEY_WRAP_SHA_256", wrapWithRSAAndAES
	}
	var params kmsapi.GetParametersForImportResponse
	err := s.call(ctx, region, "GetParametersForImport", &kmsapi.GetParametersForImportRequest{
		KeyId: new(k.ID), WrappingAlgorithm: &algorithm, WrappingKeySpec: new(kmsapi.WrappingKeySpec("RSA_2048")),
	}, &params)
	if err != nil {
		return err
	}
	wrapped, err := wrap(params.PublicKey, k.Material)
	if err != nil {
		return fmt.Errorf("wrap the material: %w", err)
	}
	return s.call(ctx, region, "ImportKeyMaterial", &kmsapi.ImportKeyMaterialRequest{
		KeyId: new(k.ID), ImportToken: params.ImportToken, EncryptedKeyMaterial: wrapped,
		ExpirationModel: new(kmsapi.ExpirationModelType("KEY_MATERIAL_DOES_NOT_EXPIRE")),
	}, nil)
}

func wrapWithRSAAndAES(public, material []byte) ([]byte, error) {
	aesKey := make([]byte, 32)
	defer clear(aesKey)
	rand.Read(aesKey) // never fails
	wrappedKey, err := keyimport.Wrap(public, aesKey)
	if err != nil {
		return nil, err
	}
	wrappedMaterial, err := keywrap.Wrap(aesKey, material)
	return append(wrappedKey, wrappedMaterial...), err
}

// alias creates an alias unless it already points to keyID. An alias that points to another key is
// an error and is never updated.
func (s seeder) alias(ctx context.Context, region, keyID, name string) error {
	err := s.call(ctx, region, "CreateAlias", &kmsapi.CreateAliasRequest{AliasName: &name, TargetKeyId: &keyID}, nil)
	if !client.IsAPIError(err, kmsapi.AlreadyExistsException) {
		return err
	}
	var d kmsapi.DescribeKeyResponse
	describeErr := s.call(ctx, region, "DescribeKey", &kmsapi.DescribeKeyRequest{KeyId: &name}, &d)
	if describeErr != nil {
		return describeErr
	}
	if target := *d.KeyMetadata.KeyId; target != keyID {
		return fmt.Errorf("%w. It points to key %s; delete the alias or remove it from the seed file", err, target)
	}
	return nil
}

// replica creates and configures replica r of k. It waits until the replica exists, because
// CreateAlias needs its target.
//
// A replica may start with a temporary setup policy, which allows the remaining steps and marks it as
// unfinished until the last step replaces it. A replica from an earlier run gets all its settings if
// it still has that policy, and otherwise only its missing aliases.
func (s seeder) replica(ctx context.Context, k *Key, r *Replica) error {
	request := *r.Replicate
	request.BypassPolicyLockoutSafetyCheck = new(true)
	m := r.member()
	onSetupPolicy := r.needsSetupPolicy(k)
	if onSetupPolicy {
		request.Policy = s.setupPolicy(r.Region)
	}
	err := s.call(ctx, k.Region, "ReplicateKey", &request, nil)
	existed := client.IsAPIError(err, kmsapi.AlreadyExistsException)
	if err != nil && !existed {
		return err
	}
	mayBeFinished := existed // its final policy may then deny the DescribeKey with which await polls
	if err := s.replicas.await(ctx, s, k, r.Region, mayBeFinished); err != nil {
		return err
	}
	if existed {
		onSetupPolicy, err = s.hasSetupPolicy(ctx, r.Region, k.ID)
		if err != nil {
			return err
		}
	}
	finished := existed && !onSetupPolicy
	for _, name := range r.Aliases {
		err := s.alias(ctx, r.Region, k.ID, name)
		if finished && client.IsAPIError(err, kmsapi.AccessDeniedException) {
			// The replica's final policy denies the alias. An error would abort the seeding of its primary,
			// whose last steps are still to come, so only note it.
			s.note("seed: line %d: the replica in %s is left as it is: %v", r.Line, r.Region, err)
			return nil
		}
		if err != nil {
			return err
		}
	}
	if finished {
		s.reportExisting(k, r.Region, r.Aliases)
		return nil
	}
	if err := s.activate(ctx, k, m, onSetupPolicy); err != nil { // imports any material and enables the replica
		return err
	}
	return s.finish(ctx, k, m, onSetupPolicy) // grants, key state and final policy
}
