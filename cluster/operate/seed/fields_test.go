package seed_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
)

// keyReads holds the responses that describe one key. Each field is named after its operation.
type keyReads struct {
	DescribeKey          kmsapi.DescribeKeyResponse
	GetKeyPolicy         kmsapi.GetKeyPolicyResponse
	GetKeyRotationStatus kmsapi.GetKeyRotationStatusResponse
	ListAliases          kmsapi.ListAliasesResponse
	ListGrants           kmsapi.ListGrantsResponse
	ListKeys             kmsapi.ListKeysResponse
	ListResourceTags     kmsapi.ListResourceTagsResponse
}

// TestFromUsesEveryField requires that each property of a key that AWS reports changes the seed file, or
// its list of what was left out.
func TestFromUsesEveryField(t *testing.T) {
	var mu sync.Mutex
	var responses map[string]json.RawMessage
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		w.Header().Set("Content-Type", "application/x-amz-json-1.1")
		_, _ = w.Write(responses[strings.TrimPrefix(r.Header.Get("X-Amz-Target"), "TrentService.")])
	}))
	defer server.Close()
	material := regexp.MustCompile(`material: \S+`) // new in each export
	export := func(reads *keyReads) any {
		reads.ListAliases.NextMarker, reads.ListGrants.NextMarker = nil, nil
		reads.ListKeys.NextMarker, reads.ListResourceTags.NextMarker = nil, nil
		text, err := json.Marshal(reads)
		if err != nil {
			t.Fatal(err)
		}
		mu.Lock()
		responses = nil
		err = json.Unmarshal(text, &responses)
		mu.Unlock()
		if err != nil {
			t.Fatal(err)
		}
		exported, err := seed.From(t.Context(), endpoint.Endpoint{URL: server.URL}, []string{"us-east-1"}, "", builtin.Set())
		if err != nil {
			return err.Error()
		}
		return material.ReplaceAllString(string(exported.File), "")
	}
	const (
		derived    = "follows from other fields"
		generated  = "the seeded cluster generates its own"
		leftOut    = "belongs to a key or an expiry that is reported as left out"
		someValues = "matters only for values that this sample lacks"
		paging     = "paging"
	)
	testkit.CheckFieldsAreUsed(t, makeCopyable, export, map[string]string{
		"DescribeKey.KeyMetadata.Arn":                                         derived,
		"DescribeKey.KeyMetadata.Enabled":                                     derived,
		"DescribeKey.KeyMetadata.EncapsulationAlgorithms":                     derived,
		"DescribeKey.KeyMetadata.EncryptionAlgorithms":                        derived,
		"DescribeKey.KeyMetadata.KeyAgreementAlgorithms":                      derived,
		"DescribeKey.KeyMetadata.KeyId":                                       derived,
		"DescribeKey.KeyMetadata.MacAlgorithms":                               derived,
		"DescribeKey.KeyMetadata.MultiRegion":                                 derived,
		"DescribeKey.KeyMetadata.SigningAlgorithms":                           derived,
		"DescribeKey.KeyMetadata.MultiRegionConfiguration.PrimaryKey.Arn":     derived,
		"DescribeKey.KeyMetadata.MultiRegionConfiguration.ReplicaKeys.Arn":    derived,
		"GetKeyPolicy.PolicyName":                                             derived,
		"GetKeyRotationStatus.KeyId":                                          derived,
		"ListAliases.Aliases.AliasArn":                                        derived,
		"ListGrants.GrantCount":                                               derived,
		"ListGrants.Grants.KeyId":                                             derived,
		"ListKeys.Keys.KeyArn":                                                derived,
		"DescribeKey.KeyMetadata.CreationDate":                                generated,
		"DescribeKey.KeyMetadata.CurrentKeyMaterialId":                        generated,
		"GetKeyRotationStatus.NextRotationDate":                               generated,
		"GetKeyRotationStatus.OnDemandRotationStartDate":                      generated,
		"ListAliases.Aliases.CreationDate":                                    generated,
		"ListAliases.Aliases.LastUpdatedDate":                                 generated,
		"ListGrants.Grants.CreationDate":                                      generated,
		"ListGrants.Grants.GrantId":                                           generated,
		"ListGrants.Grants.IssuingAccount":                                    generated,
		"DescribeKey.KeyMetadata.CloudHsmClusterId":                           leftOut,
		"DescribeKey.KeyMetadata.DeletionDate":                                generated,
		"DescribeKey.KeyMetadata.ExpirationModel":                             leftOut,
		"DescribeKey.KeyMetadata.PendingDeletionWindowInDays":                 generated,
		"DescribeKey.KeyMetadata.XksKeyConfiguration":                         leftOut,
		"DescribeKey.KeyMetadata.CustomerMasterKeySpec":                       someValues,
		"DescribeKey.KeyMetadata.KeyManager":                                  someValues,
		"DescribeKey.KeyMetadata.KeyUsage":                                    someValues,
		"DescribeKey.KeyMetadata.Origin":                                      someValues,
		"DescribeKey.KeyMetadata.MultiRegionConfiguration.MultiRegionKeyType": someValues,
		"DescribeKey.KeyMetadata.MultiRegionConfiguration.PrimaryKey.Region":  someValues,
		"ListAliases.NextMarker":                                              paging,
		"ListAliases.Truncated":                                               paging,
		"ListGrants.NextMarker":                                               paging,
		"ListGrants.Truncated":                                                paging,
		"ListKeys.NextMarker":                                                 paging,
		"ListKeys.Truncated":                                                  paging,
		"ListResourceTags.NextMarker":                                         paging,
		"ListResourceTags.Truncated":                                          paging,
	})

	unread := map[string]string{
		"DescribeCustomKeyStores": "keys in custom key stores are left out",
		"GetKeyLastUsage":         "history is not copied",
		"GetParametersForImport":  "seeded material is new",
		"GetPublicKey":            "seeded material is new",
		"ListKeyPolicies":         "a key has only the policy named default",
		"ListKeyRotations":        "seeded material is new",
		"ListRetirableGrants":     "ListGrants lists the same grants",
	}
	for op := range kmsapi.Operations() {
		if op.Kind == kmsapi.Metadata && responses[op.Name] == nil && unread[op.Name] == "" {
			t.Errorf("`seed from` does not call %s: add it to keyReads, or give the reason in this test", op.Name)
		}
	}
}

// makeCopyable gives reads the values of a key that a seed file can hold.
func makeCopyable(reads *keyReads) {
	const id = "mrk-0123456789abcdef0123456789abcdef"
	const user = "arn:aws:iam::111122223333:user/alice"
	reads.ListKeys.Keys[0].KeyId = new(id)

	key := reads.DescribeKey.KeyMetadata
	key.AWSAccountId = new("111122223333")
	key.KeySpec = new(kmsapi.KeySpec("SYMMETRIC_DEFAULT"))
	key.KeyState = new(kmsapi.KeyState("Enabled"))
	key.CustomKeyStoreId = nil
	key.ValidTo = nil

	reads.GetKeyPolicy.Policy = new(`{"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*"}]}`)
	reads.GetKeyRotationStatus.KeyRotationEnabled = new(true)
	reads.GetKeyRotationStatus.RotationPeriodInDays = new(int32(90))

	alias := &reads.ListAliases.Aliases[0]
	alias.AliasName = new("alias/orders")
	alias.TargetKeyId = new(id)

	grant := &reads.ListGrants.Grants[0]
	grant.GranteePrincipal = new(user)
	grant.GranteeServicePrincipal = nil
	grant.RetiringPrincipal = new(user)
	grant.RetiringServicePrincipal = nil
	grant.Operations[0] = "Decrypt"
	grant.Constraints = &kmsapi.GrantConstraints{}
}
