package seed_test

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/region/layout"
)

func seedText(t *testing.T, c *bubbletest.Cluster, text string) error {
	t.Helper()
	f, err := seed.Parse([]byte(text), builtin.Set())
	kmstest.OK(t, err)
	kmstest.OK(t, f.AssignRegions([]string{east, west}))
	_, err = f.Seed(t.Context(), c.Client())
	return err
}

func entry(i int, fields string) string {
	return fmt.Sprintf("keys: [{keyId: %s, %s}]", numberedKey(i), fields)
}

func materialOf(digit string) string { return strings.Repeat(digit, 64) }

func TestEditedEntryMustMatchItsKey(t *testing.T) {
	const (
		allowRoot = `{"Statement": [{"Effect": "Allow", "Principal": {"AWS": "000000000000"}, "Action": ["kms:*"], "Resource": "*"}]}`
		reordered = `{Statement: {Resource: "*", Action: "kms:*", Principal: {AWS: 000000000000}, Effect: Allow}}`
		denyRoot  = `{Statement: {Effect: Deny, Principal: "*", Action: "kms:*", Resource: "*"}}`
		grantee   = `"GranteePrincipal": "` + ownerRole + `", "Operations": ["Decrypt"]`
	)
	synctest.Test(t, func(t *testing.T) {
		c := twoRegions(t, layout.Fixed{})
		for i, tc := range []struct {
			was, is string
			differs string // "" if the edit is accepted
			repair  string // a request after which it is: REGION OPERATION FIELDS
		}{
			{"", "aliases: [alias/added], replicas: [{region: eu-west-1, description: new}]", "", ""},
			{"policy: " + allowRoot, "policy: " + reordered, "", ""},
			{"material: " + materialOf("a"), "", "", ""},
			{"", "description: new", "description in us-east-1", `us-east-1 UpdateKeyDescription "Description": "new"`},
			{"", "policy: " + reordered, "policy in", `us-east-1 PutKeyPolicy "Policy": ` + toJSON(allowRoot)},
			{"policy: " + denyRoot, "", "policy in", ""},
			{"", "tags: {a: b}", "tags in", `us-east-1 TagResource "Tags": [{"TagKey": "a", "TagValue": "b"}]`},
			{"tags: {a: b}", "", "tags in", `us-east-1 UntagResource "TagKeys": ["a"]`},
			{"", grantOf("Decrypt"), "grants in", "us-east-1 CreateGrant " + grantee},
			{grantOf("Decrypt"), "", "grants in", ""},
			{"", "disabled: true", "key state in", `us-east-1 DisableKey "x": 0`},
			{"", "rotationPeriodInDays: 365", "rotationPeriodInDays", `us-east-1 EnableKeyRotation "x": 0`},
			{"aliases: [alias/old]", "", "aliases in", `us-east-1 DeleteAlias "AliasName": "alias/old"`},
			{"replicas: [{region: eu-west-1}]", "", "replicas in eu-west-1", `eu-west-1 ScheduleKeyDeletion "x": 0`},
			{
				"replicas: [{region: eu-west-1}]", "replicas: [{region: eu-west-1, disabled: true}]",
				"key state in eu-west-1", `eu-west-1 DisableKey "x": 0`,
			},
			{"", "region: eu-west-1", "region", ""},
			{"", "keySpec: HMAC_256, keyUsage: GENERATE_VERIFY_MAC", "keySpec, keyUsage", ""},
			{"material: " + materialOf("a"), "material: " + materialOf("b"), "key material", ""},
			{"", "material: " + materialOf("b"), "key material", ""},
		} {
			kmstest.OK(t, seedText(t, c, entry(i, tc.was)))
			err := seedText(t, c, entry(i, tc.is))
			if tc.differs == "" {
				kmstest.OK(t, err)
				continue
			}
			if err == nil || !strings.Contains(err.Error(), tc.differs) || !strings.Contains(err.Error(), numberedKey(i)) {
				t.Errorf("{%s} after {%s} gives %v, want the key and %q", tc.is, tc.was, err, tc.differs)
			}
			kmstest.OK(t, seedText(t, c, entry(i, tc.was)))
			if request := strings.SplitN(tc.repair, " ", 3); tc.repair != "" {
				call(t, c, request[0], request[1], fmt.Sprintf(`{"KeyId": %q, %s}`, numberedKey(i), request[2]))
				kmstest.OK(t, seedText(t, c, entry(i, tc.is)))
			}
		}
	})
}

func call(t *testing.T, c *bubbletest.Cluster, region, operation, body string) {
	t.Helper()
	kmstest.OK(t, c.Client().Call(t.Context(), region, seed.DefaultAccount, operation, json.RawMessage(body), nil))
}

func TestKeyMayDifferFromUneditedEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := twoRegions(t, layout.Fixed{})
		kmstest.OK(t, seedText(t, c, entry(1, "description: seeded")))
		call(t, c, east, "UpdateKeyDescription", `{"KeyId": "`+numberedKey(1)+`", "Description": "mine"}`)
		kmstest.OK(t, seedText(t, c, entry(1, "description: seeded")))
		kmstest.OK(t, seedText(t, c, entry(1, "description: seeded, aliases: [alias/more]")))
	})
}

func TestEntryWithoutRecordIsAcceptedAndRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := twoRegions(t, layout.Fixed{})
		path := c.Client().Dir.SeedRecord()
		kmstest.OK(t, seedText(t, c, entry(1, "material: "+materialOf("a"))))
		kmstest.OK(t, os.Remove(path))
		kmstest.OK(t, seedText(t, c, entry(1, "material: "+materialOf("b"))))
		if err := seedText(t, c, entry(1, "material: "+materialOf("c"))); err == nil {
			t.Error("an edit after the new record was accepted")
		}
		kmstest.OK(t, seedText(t, c, entry(1, "material: "+materialOf("a")))) // which the key has

		record, err := os.ReadFile(path)
		kmstest.OK(t, err)
		if strings.Contains(string(record), "aaaaaaaa") {
			t.Errorf("the record has key material: %s", record)
		}
	})
}

func TestBackingKeysMayBeAddedButNotReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := twoRegions(t, layout.Fixed{})
		for i, kind := range []string{"Aes", "Hmac"} {
			file := func(materials ...string) string {
				return fmt.Sprintf("Keys: {Symmetric: {%s: [{Metadata: {KeyId: key%d}, BackingKeys: [%s]}]}}",
					kind, i, strings.Join(materials, ", "))
			}
			kmstest.OK(t, seedText(t, c, file(materialOf("a"))))
			kmstest.OK(t, seedText(t, c, file(materialOf("a"), materialOf("b"))))
			if err := seedText(t, c, file(materialOf("c"), materialOf("b"))); err == nil {
				t.Errorf("%s: a replaced entry of BackingKeys was accepted", kind)
			}
		}
	})
}

// The next start finishes a key whose seeding failed, so its entry can be corrected first.
func TestEntryOfUnfinishedKeyMayBeCorrected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := twoRegions(t, layout.Fixed{})
		if err := seedText(t, c, entry(1, grantOf("Sign"))); err == nil {
			t.Fatal("a symmetric key got a grant for Sign")
		}
		kmstest.OK(t, seedText(t, c, entry(1, grantOf("Decrypt"))))
	})
}
