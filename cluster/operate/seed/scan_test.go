package seed_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
)

// ListGrants shows principals that CreateGrant does not accept.
func TestFromGrantPrincipals(t *testing.T) {
	const service, table = "dynamodb.us-east-1.amazonaws.com", "arn:aws:dynamodb:us-east-1:" + owner + ":table/orders"
	exported := export(t, responses(map[string]object{"ListGrants": grantList(
		object{"Name": "role", "GranteePrincipal": ownerRole},
		object{"Name": "service", "GranteePrincipal": service, "RetiringPrincipal": service, "Constraints": object{"SourceArn": table}},
		object{"Name": "retired-by-service", "GranteePrincipal": ownerRole, "RetiringPrincipal": service},
		object{"Name": "retired-internally", "GranteePrincipal": ownerRole, "RetiringPrincipal": "AWS Internal"},
		object{"Name": "unconstrained", "GranteePrincipal": service},
		object{"GranteePrincipal": "AWS Internal"},
		object{"GranteePrincipal": "AWS Internal"},
		object{"GranteePrincipal": "AROAEXAMPLE123456789A"},
	)}), east)
	wantLines(t, exported.Omitted, "grant for AROAEXAMPLE123456789A", "(2 times)")
	wantLines(t, exported.Changed, `retiring principal "AWS Internal"`)
	out, err := serve(t, exported.File, east).In(east).As(owner, "test").ListGrants(t.Context(), &kms.ListGrantsInput{KeyId: new(firstKey)})
	kmstest.OK(t, err)
	var names []string
	for _, g := range out.Grants {
		names = append(names, *g.Name)
		if g.GranteeServicePrincipal != nil || g.RetiringServicePrincipal != nil {
			t.Errorf("the copy of grant %q names its service in another field", *g.Name)
		}
	}
	slices.Sort(names)
	wantLines(t, names, "retired-by-service", "retired-internally", "role", "service", "unconstrained")
}

func TestFromManyGrants(t *testing.T) {
	sizetest.Slow(t)
	const count = 1001
	exported := export(t, responses(map[string]object{"ListGrants": grantList(slices.Repeat([]object{{"GranteePrincipal": ownerRole}}, count)...)}), east)
	got := 0
	pages := kms.NewListGrantsPaginator(serve(t, exported.File, east).In(east).As(owner, "test"), &kms.ListGrantsInput{KeyId: new(firstKey)})
	for pages.HasMorePages() {
		page, err := pages.NextPage(t.Context())
		kmstest.OK(t, err)
		got += len(page.Grants)
	}
	if got != count {
		t.Errorf("the key has %d grants, want %d", got, count)
	}
}

func TestFromListsOmissions(t *testing.T) {
	denied := apiError("AccessDeniedException")
	for _, c := range []struct {
		operation string
		response  object
		keys      int
		left      string
	}{
		{"DescribeKey", denied, 1, "AccessDeniedException (alias/orders)"},
		{"DescribeKey", apiError("NotFoundException"), 1, "NotFoundException"},
		{"DescribeKey", metadata(object{"KeyManager": "AWS"}), 1, "AWS managed key"},
		{"DescribeKey", metadata(object{"KeySpec": "FUTURE_512"}), 1, "FUTURE_512"},
		{"DescribeKey", metadata(object{"Origin": "EXTERNAL", "ValidTo": 2e9}), 2, "expiry"},
		{"GetKeyPolicy", denied, 1, "GetKeyPolicy"},
		{"GetKeyPolicy", object{"Policy": "{"}, 1, "its policy would be rejected"},
		{"ListGrants", denied, 2, "grants: ListGrants"},
		{"ListResourceTags", denied, 2, "tags: ListResourceTags"},
		{"ListResourceTags", object{"Tags": []object{{"TagKey": "aws:cloudformation:stack-name", "TagValue": "a"}}}, 2, "reserved"},
		{"GetKeyRotationStatus", denied, 2, "rotation: GetKeyRotationStatus"},
	} {
		synctest.Test(t, func(t *testing.T) {
			exported := export(t, func(_, operation, key string) object {
				if operation == c.operation && key == secondKey {
					return c.response
				}
				return map[string]object{"ListKeys": keyList(firstKey, secondKey), "ListAliases": aliasList("alias/orders", secondKey)}[operation]
			}, east)
			if exported.Keys != c.keys || len(exported.Omitted) != 1 || !strings.Contains(string(exported.File), "# left out: "+secondKey) {
				t.Fatalf("%s: want %d keys and one omission in\n%s", c.left, c.keys, exported.File)
			}
			wantLines(t, []string{strings.Replace(exported.Omitted[0], ", without a message", "", 1)}, c.left)
		})
	}
}

func TestFromRetries(t *testing.T) {
	for _, code := range []string{"ThrottlingException", "KMSInternalException", "NotFoundException"} {
		for _, failing := range []string{"DescribeKey", "ListGrants"} {
			synctest.Test(t, func(t *testing.T) {
				failures := 0
				exported := export(t, func(_, operation, _ string) object {
					if operation != failing || failures == 3 {
						return nil
					}
					failures++
					return apiError(code)
				}, east)
				if exported.Keys != 1 || len(exported.Omitted) > 0 {
					t.Errorf("%s from %s: %d keys, left out %q", code, failing, exported.Keys, exported.Omitted)
				}
			})
		}
	}
}

// Throttling and expired credentials are not specific to a key, so omitting the key would hide an
// incomplete scan.
func TestFromFailsOnLastingErrors(t *testing.T) {
	for _, code := range []string{"ThrottlingException", "ExpiredTokenException"} {
		synctest.Test(t, func(t *testing.T) {
			e := responses(map[string]object{"ListGrants": apiError(code)}).endpoint()
			if _, err := seed.From(t.Context(), e, []string{east}, "", builtin.Set()); err == nil || !strings.Contains(err.Error(), code) {
				t.Errorf("got %v, want %s", err, code)
			}
		})
	}
}

func TestFromStopsWhenCanceled(t *testing.T) {
	for _, at := range []string{"ListAliases", "DescribeKey", "ListGrants", "GetKeyRotationStatus"} {
		ctx, cancel := context.WithCancel(t.Context())
		e := mockAccount(func(_, operation, _ string) object {
			if operation == at {
				cancel()
			}
			return nil
		}).endpoint()
		if exported, err := seed.From(ctx, e, []string{east}, "", builtin.Set()); exported != nil || !errors.Is(err, context.Canceled) {
			t.Errorf("canceled during %s: %v, %v", at, exported, err)
		}
		cancel()
	}
}

func TestFromInconsistentLists(t *testing.T) {
	exported := export(t, responses(map[string]object{
		"ListKeys": keyList(firstKey, firstKey), "ListAliases": aliasList("alias/new", secondKey),
	}), east, east, west)
	if keys := parse(t, exported.File); len(keys) != 2 || !slices.Equal(keys[1].Aliases, []string{"alias/new"}) {
		t.Errorf("want each key once, and the alias on the unlisted key:\n%s", exported.File)
	}
	wantLines(t, exported.Omitted, "same ID is in "+east, "same ID is in "+east)
}

func TestFromImportedKeys(t *testing.T) {
	sizetest.Slow(t)
	specs := map[string]string{firstKey: "ECC_NIST_P521", secondKey: "RSA_2048", sharedKey: "ECC_NIST_P256"}
	exported := export(t, func(_, operation, key string) object {
		return map[string]object{
			"ListKeys":    keyList(firstKey, secondKey, sharedKey),
			"DescribeKey": metadata(object{"Origin": "EXTERNAL", "KeySpec": specs[key], "KeyUsage": "SIGN_VERIFY"}),
		}[operation]
	}, east)
	user := serve(t, exported.File, east).In(east).As(owner, "test")
	for key, spec := range specs {
		out, err := user.GetPublicKey(t.Context(), &kms.GetPublicKeyInput{KeyId: &key})
		if err != nil {
			t.Fatalf("GetPublicKey of the %s key: %v", spec, err)
		}
		if string(out.KeySpec) != spec {
			t.Errorf("KeySpec = %q, want %q", string(out.KeySpec), spec)
		}
	}
}

// replicated returns an account with a primary in east and its replica in west, each with a grant.
func replicated(origin, primaryState, replicaState string) mockAccount {
	return func(region, operation, _ string) object {
		role, state := "PRIMARY", primaryState
		if region == west {
			role, state = "REPLICA", replicaState
		}
		return map[string]object{
			"ListKeys": keyList(sharedKey), "ListGrants": grantList(object{"GranteePrincipal": ownerRole}),
			"DescribeKey": metadata(object{"Origin": origin, "KeyState": state, "MultiRegionConfiguration": object{
				"MultiRegionKeyType": role, "PrimaryKey": object{"Region": east}, "ReplicaKeys": []object{{"Region": west}},
			}}),
		}[operation]
	}
}

func TestFromImportedReplicas(t *testing.T) {
	sizetest.Slow(t)
	for _, states := range [][]string{{"Enabled", "Enabled"}, {"PendingImport", "Disabled"}, {"Disabled", "PendingImport"}} {
		t.Run(strings.Join(states, "-"), func(t *testing.T) {
			service := serve(t, export(t, replicated("EXTERNAL", states[0], states[1]), east, west).File, east, west)
			for i, region := range []string{east, west} {
				if m, err := service.In(region).As(owner, "test").Describe(sharedKey); err != nil || m.KeyState != types.KeyState(states[i]) {
					t.Errorf("%s: %+v, %v; want %s", region, m, err, states[i])
				}
			}
		})
	}
}

func TestFromKeysPendingDeletion(t *testing.T) {
	sizetest.Slow(t)
	for _, c := range [][3]string{
		{"AWS_KMS", "PendingReplicaDeletion", "Enabled"},
		{"AWS_KMS", "Enabled", "PendingDeletion"},
		{"EXTERNAL", "PendingReplicaDeletion", "PendingDeletion"},
	} {
		t.Run(strings.Join(c[:], "-"), func(t *testing.T) {
			service := serve(t, export(t, replicated(c[0], c[1], c[2]), east, west).File, east, west)
			for i, region := range []string{east, west} {
				if m, err := service.In(region).As(owner, "test").Describe(sharedKey); err != nil || string(m.KeyState) != c[i+1] {
					t.Errorf("DescribeKey in %s = %+v, %v; want the state %s", region, m, err, c[i+1])
				}
			}
		})
	}
}

func TestFromReplicaOfUnreadablePrimary(t *testing.T) {
	account := replicated("AWS_KMS", "Enabled", "Enabled")
	exported := export(t, func(region, operation, key string) object {
		if region == east && operation == "GetKeyPolicy" {
			return apiError("AccessDeniedException")
		}
		return account(region, operation, key)
	}, east, west)
	wantLines(t, exported.Changed, west+": this replica becomes the primary")
	serve(t, exported.File, exported.Regions...).In(west).As(owner, "test").Seal(sharedKey, "order")
}

func TestFromManagedKey(t *testing.T) {
	exported := export(t, responses(map[string]object{
		"ListAliases": aliasList("alias/aws/lambda", firstKey), "DescribeKey": metadata(object{"KeyManager": "AWS"}),
	}), east)
	m, err := serve(t, exported.File, east).In(east).As(owner, "test").Describe("alias/aws/lambda")
	if err != nil {
		t.Fatalf("DescribeKey of alias/aws/lambda: %v", err)
	}
	if *m.KeyId != firstKey {
		t.Errorf("KeyId = %q, want %q", *m.KeyId, firstKey)
	}
	if m.KeyManager != types.KeyManagerTypeAws {
		t.Errorf("KeyManager = %v, want %v", m.KeyManager, types.KeyManagerTypeAws)
	}
	if _, err := seed.Parse(append(exported.File, "    disabled: true\n"...), builtin.Set()); err == nil {
		t.Error("an AWS managed key takes settings")
	}
}

func TestFromListsUnreadReplicas(t *testing.T) {
	wantLines(t, export(t, replicated("AWS_KMS", "Enabled", "Enabled"), east).Omitted, west+": this replica is in a Region that was not read")
}

func TestFromOtherPartition(t *testing.T) {
	const region, root = "cn-north-1", "arn:aws-cn:iam::" + owner + ":root"
	exported := export(t, responses(map[string]object{
		"GetKeyPolicy": policyFor([]string{root, "AROAEXAMPLE123456789A"}, nil), "ListGrants": grantList(object{"GranteePrincipal": root}),
	}), region)
	wantLines(t, exported.Omitted)
	wantLines(t, exported.Changed, "deleted principal AROAEXAMPLE123456789A")
	out, err := serve(t, exported.File, region).In(region).As(owner, "test").GetKeyPolicy(t.Context(), &kms.GetKeyPolicyInput{KeyId: new(firstKey)})
	kmstest.OK(t, err)
	wantLines(t, []string{*out.Policy}, "arn:aws-cn:iam::999999999999:user/deleted-AROA")
}

func TestFromReplacesOnlyAccountFields(t *testing.T) {
	const id, other = "00000000-0000-4000-8000-" + owner, "444455556666"
	a := responses(map[string]object{
		"ListKeys": keyList(id), "ListAliases": aliasList("alias/"+owner, id), "DescribeKey": metadata(object{"Description": owner}),
		"ListGrants": grantList(object{"GranteePrincipal": ownerRole + owner}),
		"GetKeyPolicy": policyFor([]string{owner, ownerRoot}, object{
			"Sid": owner, "Condition": object{"StringEquals": object{"kms:CallerAccount": owner, "kms:EncryptionContext:Account": owner}},
		}),
	})
	exported, err := seed.From(t.Context(), a.endpoint(), []string{east}, other, builtin.Set())
	kmstest.OK(t, err)
	k := parse(t, exported.File)[0]
	got := []string{k.ID, k.Account, k.Aliases[0], *k.Create.Description, *k.Grants[0].GranteePrincipal, *k.Create.Policy}
	want := []string{
		id, other, "alias/" + owner, owner, "arn:aws:iam::" + other + ":role/orders" + owner,
		policyFor([]string{other, "arn:aws:iam::" + other + ":root"}, object{
			"Sid": owner, "Condition": object{"StringEquals": object{"kms:CallerAccount": other, "kms:EncryptionContext:Account": owner}},
		})["Policy"].(string),
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}
