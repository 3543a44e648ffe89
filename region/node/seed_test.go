package node_test

import (
	"encoding/json"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestAdminSeedKeyAndCall checks key seeding and KMS requests through the admin API. Invalid input
// must produce a KMS API error, as it does for ordinary clients.
func TestAdminSeedKeyAndCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1")
		c.Ready()
		client := must(c.Connect(eastNode))(t)
		const account, id = "111122223333", "00000000-0000-4000-8000-000000000001"
		key := adminapi.SeedKey{Account: account, KeyID: id, Request: json.RawMessage(`{"Description":"seeded"}`)}
		if s, err := client.SeedKey(t.Context(), key); err != nil || !s.Created || s.Err != nil {
			t.Fatalf("first: %+v, %v", s, err)
		}
		if s, err := client.SeedKey(t.Context(), key); err != nil || s.Created || s.Err != nil {
			t.Errorf("again: %+v, %v", s, err)
		}
		for what, k := range map[string]adminapi.SeedKey{
			"no account":          {KeyID: id, Request: key.Request},
			"no key id":           {Account: account, KeyID: "key"},
			"malformed input":     {Account: account, KeyID: id, Request: json.RawMessage(`[]`)},
			"input out of bounds": {Account: account, KeyID: id, Request: json.RawMessage(`{"KeySpec":"AES"}`)},
			"material too short":  {Account: account, KeyID: "00000000-0000-4000-8000-000000000002", Material: []byte{1}},
		} {
			s, err := client.SeedKey(t.Context(), k)
			if err != nil {
				t.Fatalf("%s: SeedKey: %v", what, err)
			}
			if s.Created {
				t.Errorf("%s: SeedKey created the key, want a rejection", what)
			}
			if s.Err == nil || s.Err.Code != kmsapi.ValidationException {
				t.Errorf("%s: API error = %v, want ValidationException", what, s.Err)
			}
		}

		call := adminapi.Call{Account: account, Operation: "DescribeKey", Input: json.RawMessage(`{"KeyId":"` + id + `"}`)}
		a, err := client.Call(t.Context(), call)
		var d kmsapi.DescribeKeyResponse
		if err != nil {
			t.Fatalf("DescribeKey: %v", err)
		}
		if a.Err != nil {
			t.Fatalf("DescribeKey was rejected: %v", a.Err)
		}
		ok(t, json.Unmarshal(a.Output, &d))
		if got := *d.KeyMetadata.Description; got != "seeded" {
			t.Errorf("Description = %q, want seeded", got)
		}
		for operation, want := range map[string]string{"DescribeKey": kmsapi.NotFoundException, "Destroy": kmsapi.ValidationException} {
			a, err := client.Call(t.Context(), adminapi.Call{Account: "000000000000", Operation: operation, Input: call.Input})
			if err != nil || a.Err == nil || a.Err.Code != want {
				t.Errorf("%s as another account: %+v, %v", operation, a, err)
			}
		}
	})
}
