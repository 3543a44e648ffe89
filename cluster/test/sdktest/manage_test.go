package sdktest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

func aliases(t *testing.T, fx *fixture) {
	ctx, c := t.Context(), fx.east
	one, two := create(t, c, kms.CreateKeyInput{}), create(t, c, kms.CreateKeyInput{})
	name := new("alias/moves/from_one-to/two")
	must[kms.CreateAliasOutput](t)(c.CreateAlias(ctx, &kms.CreateAliasInput{AliasName: name, TargetKeyId: one.KeyId}))
	must[kms.UpdateAliasOutput](t)(c.UpdateAlias(ctx, &kms.UpdateAliasInput{AliasName: name, TargetKeyId: two.Arn}))
	list := must[kms.ListAliasesOutput](t)(c.ListAliases(ctx, &kms.ListAliasesInput{KeyId: two.KeyId})).Aliases
	if len(list) != 1 {
		t.Fatalf("the other key has %d aliases", len(list))
	}
	equal(t, "AliasName", *list[0].AliasName, *name)
	equal(t, "AliasArn", *list[0].AliasArn, "arn:aws:kms:us-east-1:"+account+":"+*name)
	equal(t, "TargetKeyId", *list[0].TargetKeyId, *two.KeyId)
	equal(t, "LastUpdatedDate precedes CreationDate", list[0].LastUpdatedDate.Before(*list[0].CreationDate), false)
	equal(t, "the key behind the alias", *describe(t, c, name).KeyId, *two.KeyId)
	must[kms.DeleteAliasOutput](t)(c.DeleteAlias(ctx, &kms.DeleteAliasInput{AliasName: name}))
	fails(t, c, "DescribeKey", "NotFound", &kms.DescribeKeyInput{KeyId: name})
	all := must[kms.ListAliasesOutput](t)(c.ListAliases(ctx, &kms.ListAliasesInput{Limit: new(int32(100))})).Aliases
	predefined := slices.IndexFunc(all, func(a types.AliasListEntry) bool { return *a.AliasName == "alias/aws/glue" })
	if predefined < 0 || all[predefined].TargetKeyId != nil {
		t.Error("an alias that AWS predefines is not listed, or has a target that nobody has used")
	}
}

// properties tests changes to a key's policy, description, tags and state.
func properties(t *testing.T, fx *fixture) {
	ctx, c := t.Context(), fx.east
	policy := policyOf(root)
	key := create(t, c, kms.CreateKeyInput{Policy: &policy, Tags: tags(2), BypassPolicyLockoutSafetyCheck: true, Description: new("before"), Origin: types.OriginTypeAwsKms})
	got := must[kms.GetKeyPolicyOutput](t)(c.GetKeyPolicy(ctx, &kms.GetKeyPolicyInput{KeyId: key.KeyId, PolicyName: new("default")}))
	equal(t, "the policy", compactJSON(t, got.Policy), policy)
	equal(t, "its name", *got.PolicyName, "default")
	other := policyOf(account)
	must[kms.PutKeyPolicyOutput](t)(c.PutKeyPolicy(ctx, &kms.PutKeyPolicyInput{KeyId: key.Arn, Policy: &other, PolicyName: new("default"), BypassPolicyLockoutSafetyCheck: true}))
	equal(t, "the other policy", compactJSON(t, must[kms.GetKeyPolicyOutput](t)(c.GetKeyPolicy(ctx, &kms.GetKeyPolicyInput{KeyId: key.KeyId})).Policy), other)
	names := must[kms.ListKeyPoliciesOutput](t)(c.ListKeyPolicies(ctx, &kms.ListKeyPoliciesInput{KeyId: key.KeyId, Limit: new(int32(1000))}))
	equal(t, "the policies' names", fmt.Sprint(names.PolicyNames), "[default]")
	equal(t, "Truncated", names.Truncated, false)

	must[kms.UpdateKeyDescriptionOutput](t)(c.UpdateKeyDescription(ctx, &kms.UpdateKeyDescriptionInput{KeyId: key.KeyId, Description: new("after")}))
	equal(t, "the description", *describe(t, c, key.KeyId).Description, "after")
	must[kms.TagResourceOutput](t)(c.TagResource(ctx, &kms.TagResourceInput{KeyId: key.KeyId, Tags: []types.Tag{{TagKey: new("key-00"), TagValue: new("")}}}))
	must[kms.UntagResourceOutput](t)(c.UntagResource(ctx, &kms.UntagResourceInput{KeyId: key.KeyId, TagKeys: []string{"key-01", "never there"}}))
	left := must[kms.ListResourceTagsOutput](t)(c.ListResourceTags(ctx, &kms.ListResourceTagsInput{KeyId: key.KeyId})).Tags
	if len(left) != 1 || *left[0].TagKey != "key-00" || *left[0].TagValue != "" {
		t.Errorf("the tags are %v", left)
	}

	must[kms.DisableKeyOutput](t)(c.DisableKey(ctx, &kms.DisableKeyInput{KeyId: key.KeyId}))
	equal(t, "the state", describe(t, c, key.KeyId).KeyState, types.KeyStateDisabled)
	must[kms.EnableKeyOutput](t)(c.EnableKey(ctx, &kms.EnableKeyInput{KeyId: key.KeyId}))
	equal(t, "the state", describe(t, c, key.KeyId).KeyState, types.KeyStateEnabled)

	scheduled := must[kms.ScheduleKeyDeletionOutput](t)(c.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: key.KeyId, PendingWindowInDays: new(int32(7))}))
	equal(t, "ScheduleKeyDeletion's KeyId", *scheduled.KeyId, *key.Arn)
	equal(t, "its KeyState", scheduled.KeyState, types.KeyStatePendingDeletion)
	equal(t, "its window", *scheduled.PendingWindowInDays, 7)
	m := describe(t, c, key.KeyId)
	equal(t, "DeletionDate matches", m.DeletionDate.Equal(*scheduled.DeletionDate), true)
	equal(t, "Enabled", m.Enabled, false)
	equal(t, "CancelKeyDeletion's KeyId", *must[kms.CancelKeyDeletionOutput](t)(c.CancelKeyDeletion(ctx, &kms.CancelKeyDeletionInput{KeyId: key.KeyId})).KeyId, *key.Arn)
	m = describe(t, c, key.KeyId)
	equal(t, "the state", m.KeyState, types.KeyStateDisabled)
	equal(t, "DeletionDate is set", m.DeletionDate != nil, false)
}

// compactJSON removes insignificant white space from a policy.
func compactJSON(t *testing.T, policy *string) string {
	t.Helper()
	var line bytes.Buffer
	ok(t, json.Compact(&line, []byte(*policy)))
	return line.String()
}

func grants(t *testing.T, fx *fixture) {
	ctx, c := t.Context(), fx.east
	bob := new("arn:aws:iam::" + account + ":role/bob")
	for k, operations := range grantable() {
		key := create(t, c, inputOf(k))
		in := kms.CreateGrantInput{KeyId: key.KeyId, GranteePrincipal: new(alice), RetiringPrincipal: bob, Operations: operations, Name: new("of-" + string(k[:3]))}
		if k == symmetric {
			in.Constraints = &types.GrantConstraints{EncryptionContextEquals: map[string]string{"a": "b"}}
		}
		first := must[kms.CreateGrantOutput](t)(c.CreateGrant(ctx, &in))
		in.GrantTokens = []string{*first.GrantToken}
		again := must[kms.CreateGrantOutput](t)(c.CreateGrant(ctx, &in))
		equal(t, "the grant of the repeated call", *again.GrantId, *first.GrantId)
		equal(t, "it has a token of its own", *again.GrantToken != *first.GrantToken, true)
		describe := must[kms.DescribeKeyOutput](t)(c.DescribeKey(ctx, &kms.DescribeKeyInput{KeyId: key.KeyId, GrantTokens: in.GrantTokens}))
		equal(t, "the key", *describe.KeyMetadata.KeyId, *key.KeyId)
		for _, list := range []*kms.ListGrantsInput{{KeyId: key.KeyId}, {KeyId: key.Arn, GrantId: first.GrantId}, {KeyId: key.KeyId, GranteePrincipal: new(alice)}} {
			out := must[kms.ListGrantsOutput](t)(c.ListGrants(ctx, list))
			if len(out.Grants) != 1 {
				t.Fatalf("%d grants are listed", len(out.Grants))
			}
			g := out.Grants[0]
			equal(t, "KeyId", *g.KeyId, *key.Arn)
			equal(t, "GrantId", *g.GrantId, *first.GrantId)
			equal(t, "Name", *g.Name, *in.Name)
			equal(t, "GranteePrincipal", *g.GranteePrincipal, alice)
			equal(t, "RetiringPrincipal", *g.RetiringPrincipal, *bob)
			equal(t, "IssuingAccount", *g.IssuingAccount, root)
			equal(t, "Operations", fmt.Sprint(g.Operations), fmt.Sprint(slices.Sorted(slices.Values(operations))))
			equal(t, "there are Constraints", g.Constraints != nil, k == symmetric)
			equal(t, "there is a CreationDate", g.CreationDate != nil, true)
		}
		useWithTokens(t, c, k, key.KeyId, in.GrantTokens)
		retirable := must[kms.ListRetirableGrantsOutput](t)(c.ListRetirableGrants(ctx, &kms.ListRetirableGrantsInput{RetiringPrincipal: bob, Limit: new(int32(100))}))
		equal(t, "the grant can be retired", slices.ContainsFunc(retirable.Grants, func(g types.GrantListEntry) bool { return *g.GrantId == *first.GrantId }), true)
		fails(t, c, "RetireGrant", "DryRunOperation", &kms.RetireGrantInput{GrantToken: first.GrantToken, DryRun: new(true)})
		fails(t, c, "RetireGrant", "DryRunOperation", &kms.RetireGrantInput{KeyId: key.Arn, GrantId: first.GrantId, DryRun: new(true)})
		if k == symmetric {
			must[kms.RevokeGrantOutput](t)(c.RevokeGrant(ctx, &kms.RevokeGrantInput{KeyId: key.KeyId, GrantId: first.GrantId}))
		} else {
			must[kms.RetireGrantOutput](t)(c.RetireGrant(ctx, &kms.RetireGrantInput{GrantToken: again.GrantToken}))
		}
		fails(t, c, "RetireGrant", "AccessDenied", &kms.RetireGrantInput{GrantToken: first.GrantToken})
	}

	key, none, some := create(t, c, kms.CreateKeyInput{}), map[string]string{}, map[string]string{"a": "b"}
	must[kms.CreateGrantOutput](t)(c.CreateGrant(ctx, &kms.CreateGrantInput{
		KeyId: key.KeyId, GranteePrincipal: new(alice), Operations: grantable()[symmetric],
		Constraints: &types.GrantConstraints{EncryptionContextEquals: none, EncryptionContextSubset: some},
	}))
	listed := must[kms.ListGrantsOutput](t)(c.ListGrants(ctx, &kms.ListGrantsInput{KeyId: key.KeyId})).Grants[0].Constraints
	equal(t, "the constraint", fmt.Sprint(listed.EncryptionContextEquals, listed.EncryptionContextSubset), fmt.Sprint(none, some))
}

// serviceGrants tests a grant to a service principal with a SourceArn constraint.
func serviceGrants(t *testing.T, fx *fixture) {
	ctx, c, name := t.Context(), fx.east, new("logs.amazonaws.com")
	source := new("arn:aws:logs:us-east-1:" + account + ":log-group:orders")
	lists := `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"` + root + `"},"Action":"kms:*","Resource":"*"},
		{"Effect":"Allow","Principal":{"Service":"` + *name + `"},"Action":"kms:ListGrants","Resource":"*"}]}`
	key := create(t, c, kms.CreateKeyInput{Policy: &lists})
	granted := must[kms.CreateGrantOutput](t)(c.CreateGrant(ctx, &kms.CreateGrantInput{
		KeyId: key.KeyId, GranteeServicePrincipal: name, RetiringServicePrincipal: name, Constraints: &types.GrantConstraints{SourceArn: source},
		Operations: []types.GrantOperation{types.GrantOperationEncrypt, types.GrantOperationDescribeKey},
	}))
	calls := func(source string) *kms.Client {
		return fx.recorder.client(fx.cluster, "us-east-1/1", func(o *kms.Options) {
			o.Credentials = credentials.NewStaticCredentialsProvider("AKIALOGS000000000001", "logs-secret", "")
			o.APIOptions = append(o.APIOptions, smithyhttp.AddHeaderValue("x-amz-source-arn", source))
		})
	}
	service := calls(*source)
	encrypt := &kms.EncryptInput{KeyId: key.Arn, Plaintext: []byte("x")}
	must[kms.EncryptOutput](t)(service.Encrypt(ctx, encrypt))
	must[kms.DescribeKeyOutput](t)(service.DescribeKey(ctx, &kms.DescribeKeyInput{KeyId: key.Arn}))
	fails(t, calls(*source+"-2"), "Encrypt", "AccessDenied", encrypt)
	for _, list := range [][]types.GrantListEntry{
		must[kms.ListGrantsOutput](t)(c.ListGrants(ctx, &kms.ListGrantsInput{KeyId: key.KeyId})).Grants,
		must[kms.ListGrantsOutput](t)(service.ListGrants(ctx, &kms.ListGrantsInput{KeyId: key.Arn, GranteeServicePrincipal: name})).Grants,
		must[kms.ListRetirableGrantsOutput](t)(service.ListRetirableGrants(ctx, &kms.ListRetirableGrantsInput{RetiringServicePrincipal: name})).Grants,
	} {
		if len(list) != 1 {
			t.Fatalf("%d grants are listed", len(list))
		}
		equal(t, "GrantId", *list[0].GrantId, *granted.GrantId)
		equal(t, "GranteeServicePrincipal", *list[0].GranteeServicePrincipal, *name)
		equal(t, "RetiringServicePrincipal", *list[0].RetiringServicePrincipal, *name)
		equal(t, "SourceArn", *list[0].Constraints.SourceArn, *source)
		equal(t, "there is another principal", list[0].GranteePrincipal != nil || list[0].RetiringPrincipal != nil, false)
	}
	fails(t, c, "ListRetirableGrants", "AccessDenied", &kms.ListRetirableGrantsInput{RetiringServicePrincipal: name})
	must[kms.RetireGrantOutput](t)(service.RetireGrant(ctx, &kms.RetireGrantInput{GrantToken: granted.GrantToken}))
	fails(t, service, "Encrypt", "AccessDenied", encrypt)
}

// sharedKeys tests that another account can list and use a key shared with it, as through AWS RAM.
func sharedKeys(t *testing.T, fx *fixture) {
	ctx, c := t.Context(), fx.east
	key := create(t, c, kms.CreateKeyInput{})
	ok(t, os.WriteFile(fx.identity, []byte(identityFile+`shares: [{keys: ["`+*key.Arn+`"], principals: ["111122223333"]}]`+"\n"), 0o600))
	fx.cluster.Eventually("the key has a second policy", func() bool {
		out, err := c.ListKeyPolicies(ctx, &kms.ListKeyPoliciesInput{KeyId: key.KeyId})
		return err == nil && fmt.Sprint(out.PolicyNames) == "[AWS_RAM default]"
	})
	ram := must[kms.GetKeyPolicyOutput](t)(c.GetKeyPolicy(ctx, &kms.GetKeyPolicyInput{KeyId: key.KeyId, PolicyName: new("AWS_RAM")}))
	equal(t, "PolicyName", *ram.PolicyName, "AWS_RAM")
	equal(t, "the policy names the other account", strings.Contains(*ram.Policy, "arn:aws:iam::111122223333:root"), true)
	message := fails(t, c, "PutKeyPolicy", "Validation", &kms.PutKeyPolicyInput{KeyId: key.KeyId, PolicyName: new("AWS_RAM"), Policy: new(policyOf(root))})
	equal(t, "error message", message, "The AWS_RAM policy can only be managed by the RAM service.")

	other := fx.recorder.client(fx.cluster, "us-east-1/1", func(o *kms.Options) {
		o.Credentials = credentials.NewStaticCredentialsProvider("111122223333", "test", "")
	})
	own := create(t, other, kms.CreateKeyInput{})
	var found []string
	for p := kms.NewListKeysPaginator(other, &kms.ListKeysInput{ResourceOwners: types.ResourceOwnerType("").Values()}); p.HasMorePages(); {
		for _, k := range must[kms.ListKeysOutput](t)(p.NextPage(ctx)).Keys {
			found = append(found, *k.KeyArn)
		}
	}
	equal(t, "the keys of both", fmt.Sprint(found), fmt.Sprint([]string{*own.Arn, *key.Arn}))
	must[kms.EncryptOutput](t)(other.Encrypt(ctx, &kms.EncryptInput{KeyId: key.Arn, Plaintext: []byte("x")}))
	fails(t, other, "GetKeyPolicy", "AccessDenied", &kms.GetKeyPolicyInput{KeyId: key.Arn})
}

// grantable returns the valid grant operations for each kind of key.
func grantable() map[kind][]types.GrantOperation {
	return map[kind][]types.GrantOperation{
		symmetric: {
			"Decrypt", "Encrypt", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext", "ReEncryptFrom", "ReEncryptTo",
			"CreateGrant", "RetireGrant", "DescribeKey", "GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext",
		},
		signing:   {"Sign", "Verify", "GetPublicKey"},
		macs:      {"GenerateMac", "VerifyMac"},
		agreement: {"DeriveSharedSecret"},
		kem:       {"Encapsulate", "Decapsulate"},
	}
}

// useWithTokens runs a key's signing, MAC, KEM or key agreement operations with grant tokens.
func useWithTokens(t *testing.T, c *kms.Client, k kind, key *string, tokens []string) {
	t.Helper()
	ctx, message := t.Context(), []byte("x")
	switch k {
	case signing:
		signed := must[kms.SignOutput](t)(c.Sign(ctx, &kms.SignInput{KeyId: key, Message: message, SigningAlgorithm: types.SigningAlgorithmSpecEcdsaSha256, GrantTokens: tokens}))
		must[kms.VerifyOutput](t)(c.Verify(ctx, &kms.VerifyInput{
			KeyId: key, Message: message, Signature: signed.Signature, SigningAlgorithm: types.SigningAlgorithmSpecEcdsaSha256, GrantTokens: tokens,
		}))
		must[kms.GetPublicKeyOutput](t)(c.GetPublicKey(ctx, &kms.GetPublicKeyInput{KeyId: key, GrantTokens: tokens}))
	case macs:
		mac := must[kms.GenerateMacOutput](t)(c.GenerateMac(ctx, &kms.GenerateMacInput{KeyId: key, Message: message, MacAlgorithm: types.MacAlgorithmSpecHmacSha256, GrantTokens: tokens}))
		must[kms.VerifyMacOutput](t)(c.VerifyMac(ctx, &kms.VerifyMacInput{KeyId: key, Message: message, Mac: mac.Mac, MacAlgorithm: mac.MacAlgorithm, GrantTokens: tokens}))
	case kem:
		created := must[kms.EncapsulateOutput](t)(c.Encapsulate(ctx, &kms.EncapsulateInput{KeyId: key, EncapsulationAlgorithm: types.EncapsulationAlgorithmSpecMlKem, GrantTokens: tokens}))
		must[kms.DecapsulateOutput](t)(c.Decapsulate(ctx, &kms.DecapsulateInput{
			KeyId: key, EncapsulationAlgorithm: types.EncapsulationAlgorithmSpecMlKem, SharedSecretCiphertextBlob: created.SharedSecretCiphertextBlob, GrantTokens: tokens,
		}))
	case agreement:
		must[kms.DeriveSharedSecretOutput](t)(c.DeriveSharedSecret(ctx, &kms.DeriveSharedSecretInput{
			KeyId: key, KeyAgreementAlgorithm: types.KeyAgreementAlgorithmSpecEcdh, PublicKey: peerPublicKey("ECC_NIST_P256"), GrantTokens: tokens,
		}))
	}
}

// rotation tests the automatic rotation settings, and on-demand rotation up to its quota.
func rotation(t *testing.T, fx *fixture) {
	ctx, c := t.Context(), fx.east
	key := create(t, c, kms.CreateKeyInput{})
	status := func() *kms.GetKeyRotationStatusOutput {
		t.Helper()
		s := must[kms.GetKeyRotationStatusOutput](t)(c.GetKeyRotationStatus(ctx, &kms.GetKeyRotationStatusInput{KeyId: key.Arn}))
		equal(t, "GetKeyRotationStatus's KeyId", *s.KeyId, *key.Arn)
		return s
	}
	off := func() {
		t.Helper()
		s := status()
		equal(t, "KeyRotationEnabled", s.KeyRotationEnabled, false)
		equal(t, "RotationPeriodInDays", s.RotationPeriodInDays, nil)
		equal(t, "NextRotationDate", s.NextRotationDate, nil)
		equal(t, "OnDemandRotationStartDate", s.OnDemandRotationStartDate, nil)
	}
	off()
	for _, days := range []int32{90, 2560} {
		must[kms.EnableKeyRotationOutput](t)(c.EnableKeyRotation(ctx, &kms.EnableKeyRotationInput{KeyId: key.KeyId, RotationPeriodInDays: &days}))
		s := status()
		equal(t, "KeyRotationEnabled", s.KeyRotationEnabled, true)
		equal(t, "RotationPeriodInDays", *s.RotationPeriodInDays, days)
		equal(t, "days until NextRotationDate", int32(s.NextRotationDate.Sub(*key.CreationDate).Hours()/24), days)
	}
	must[kms.EnableKeyRotationOutput](t)(c.EnableKeyRotation(ctx, &kms.EnableKeyRotationInput{KeyId: key.KeyId}))
	equal(t, "RotationPeriodInDays without one", *status().RotationPeriodInDays, 2560)
	must[kms.DisableKeyRotationOutput](t)(c.DisableKeyRotation(ctx, &kms.DisableKeyRotationInput{KeyId: key.KeyId}))
	off()

	encrypted := must[kms.EncryptOutput](t)(c.Encrypt(ctx, &kms.EncryptInput{KeyId: key.KeyId, Plaintext: []byte("x")})).CiphertextBlob
	for range 25 {
		equal(t, "RotateKeyOnDemand's KeyId", *must[kms.RotateKeyOnDemandOutput](t)(c.RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: key.KeyId})).KeyId, *key.Arn)
	}
	fails(t, c, "RotateKeyOnDemand", "LimitExceeded", &kms.RotateKeyOnDemandInput{KeyId: key.KeyId})
	now := describe(t, c, key.KeyId)
	equal(t, "the material changed", *now.CurrentKeyMaterialId != *key.CurrentKeyMaterialId, true)
	decrypted := must[kms.DecryptOutput](t)(c.Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: encrypted}))
	equal(t, "KeyMaterialId of an old ciphertext", *decrypted.KeyMaterialId, *key.CurrentKeyMaterialId)
	rotations := must[kms.ListKeyRotationsOutput](t)(c.ListKeyRotations(ctx, &kms.ListKeyRotationsInput{KeyId: key.KeyId, IncludeKeyMaterial: types.IncludeKeyMaterialRotationsOnly})).Rotations
	equal(t, "rotations", len(rotations), 25)
	all := must[kms.ListKeyRotationsOutput](t)(c.ListKeyRotations(ctx, &kms.ListKeyRotationsInput{KeyId: key.KeyId, IncludeKeyMaterial: types.IncludeKeyMaterialAllKeyMaterial})).Rotations
	equal(t, "materials", len(all), 26)
	first, last := all[0], all[25]
	equal(t, "the first material", *first.KeyMaterialId, *key.CurrentKeyMaterialId)
	equal(t, "its state", first.KeyMaterialState, types.KeyMaterialStateNonCurrent)
	equal(t, "it came by a rotation", first.RotationDate != nil || first.RotationType != "", false)
	equal(t, "the last material", *last.KeyMaterialId, *now.CurrentKeyMaterialId)
	equal(t, "its state", last.KeyMaterialState, types.KeyMaterialStateCurrent)
	equal(t, "its rotation", last.RotationType, types.RotationTypeOnDemand)
	equal(t, "it has a date", last.RotationDate != nil, true)
	equal(t, "KeyId", *last.KeyId, *key.Arn)

	sign := create(t, c, inputOf(signing))
	s := must[kms.GetKeyRotationStatusOutput](t)(c.GetKeyRotationStatus(ctx, &kms.GetKeyRotationStatusInput{KeyId: sign.KeyId}))
	equal(t, "an asymmetric key rotates", s.KeyRotationEnabled, false)
	none := must[kms.ListKeyRotationsOutput](t)(c.ListKeyRotations(ctx, &kms.ListKeyRotationsInput{KeyId: sign.KeyId}))
	equal(t, "rotations of an asymmetric key", len(none.Rotations), 0)
}

// pages checks that the paginated List operations return every item exactly once.
func pages(t *testing.T, fx *fixture) {
	ctx, c, limit := t.Context(), fx.east, new(int32(1))
	key := create(t, c, kms.CreateKeyInput{Tags: tags(3)})
	carol := new("arn:aws:iam::" + account + ":user/carol")
	for i := range 3 {
		must[kms.CreateAliasOutput](t)(c.CreateAlias(ctx, &kms.CreateAliasInput{AliasName: new(fmt.Sprintf("alias/pages-%d", i)), TargetKeyId: key.KeyId}))
		must[kms.CreateGrantOutput](t)(c.CreateGrant(ctx, &kms.CreateGrantInput{
			KeyId: key.KeyId, GranteePrincipal: carol, RetiringPrincipal: carol, Operations: []types.GrantOperation{types.GrantOperationDecrypt},
		}))
		must[kms.RotateKeyOnDemandOutput](t)(c.RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: key.KeyId}))
	}
	for list, next := range map[string]func(marker *string) (items int, truncated bool, next *string, err error){
		"ListAliases": func(m *string) (int, bool, *string, error) {
			o, err := c.ListAliases(ctx, &kms.ListAliasesInput{KeyId: key.KeyId, Limit: limit, Marker: m})
			return len(o.Aliases), o.Truncated, o.NextMarker, err
		},
		"ListGrants": func(m *string) (int, bool, *string, error) {
			o, err := c.ListGrants(ctx, &kms.ListGrantsInput{KeyId: key.KeyId, Limit: limit, Marker: m})
			return len(o.Grants), o.Truncated, o.NextMarker, err
		},
		"ListRetirableGrants": func(m *string) (int, bool, *string, error) {
			o, err := c.ListRetirableGrants(ctx, &kms.ListRetirableGrantsInput{RetiringPrincipal: carol, Limit: limit, Marker: m})
			return len(o.Grants), o.Truncated, o.NextMarker, err
		},
		"ListKeyRotations": func(m *string) (int, bool, *string, error) {
			o, err := c.ListKeyRotations(ctx, &kms.ListKeyRotationsInput{KeyId: key.KeyId, Limit: limit, Marker: m})
			return len(o.Rotations), o.Truncated, o.NextMarker, err
		},
		"ListResourceTags": func(m *string) (int, bool, *string, error) {
			o, err := c.ListResourceTags(ctx, &kms.ListResourceTagsInput{KeyId: key.KeyId, Limit: limit, Marker: m})
			return len(o.Tags), o.Truncated, o.NextMarker, err
		},
	} {
		var marker *string
		for i := range 3 {
			items, truncated, next, err := next(marker)
			ok(t, err)
			if items != 1 || truncated != (i < 2) || (next != nil) != truncated {
				t.Errorf("%s: page %d has %d items, truncated %t, marker %t", list, i, items, truncated, next != nil)
			}
			marker = next
		}
	}
	var ids []string
	for p := kms.NewListKeysPaginator(c, &kms.ListKeysInput{Limit: new(int32(7))}); p.HasMorePages(); {
		for _, k := range must[kms.ListKeysOutput](t)(p.NextPage(ctx)).Keys {
			equal(t, "KeyArn", *k.KeyArn, keyARN(*k.KeyId))
			ids = append(ids, *k.KeyId)
		}
	}
	equal(t, "the key is listed", slices.Contains(ids, *key.KeyId), true)
	equal(t, "keys that are listed twice", len(ids)-len(slices.Compact(slices.Sorted(slices.Values(ids)))), 0)
}
