package e2e

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// A key that is re-created with the same ID and material must decrypt its earlier ciphertexts.
// ece314d1.json holds those of release ece314d1, for the key in keys.yaml and the tagged key below.
func TestChosenKeysDecryptAfterRecreation(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	const tagged, material = "22222222-2222-4333-8444-555555555555", "a2tra2tra2tra2tra2tra2tra2tra2tra2tra2tra2s="
	s := serve(t, "--drop-in", "--seed-file", "testdata/chosen/keys.yaml")
	create := func(id, material string) {
		t.Helper()
		_, err := s.client(east).CreateKey(t.Context(), &kms.CreateKeyInput{Tags: []types.Tag{
			{TagKey: aws.String("_custom_id_"), TagValue: &id}, {TagKey: aws.String("_custom_key_material_"), TagValue: &material},
		}})
		ok(t, err)
	}
	encrypt := func(id string) []byte {
		t.Helper()
		out, err := s.client(east).Encrypt(t.Context(), &kms.EncryptInput{KeyId: &id, Plaintext: []byte("hello")})
		ok(t, err)
		return out.CiphertextBlob
	}
	text, err := os.ReadFile("testdata/chosen/ece314d1.json")
	ok(t, err)
	var blobs map[string][]byte
	ok(t, json.Unmarshal(text, &blobs))
	create("orders", "c2l4dGVlbiBieXRlIGtleQ==") // neither the ID nor the key size is one of AWS
	create("other", material)
	blobs["new"] = encrypt("orders")
	foreign := encrypt("arn:aws:kms:us-east-1:000000000000:key/other")

	s.reset(t, "", http.StatusNoContent)
	create(tagged, material)
	create("orders", "c2l4dGVlbiBieXRlIGtleQ")
	create("other", "b3RoZXI=")
	for name, blob := range blobs {
		if out, err := s.client(east).Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: blob}); err != nil || string(out.Plaintext) != "hello" {
			t.Errorf("Decrypt of %q: %v", name, err)
		}
	}
	_, err = s.client(east).Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: foreign})
	kmstest.Refused(t, err, "InvalidCiphertextException")
}

func TestDropInServesUnsignedRequests(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	s := serve(t, "--drop-in")
	for _, tt := range []struct{ method, authorization string }{
		{http.MethodGet, ""},
		{http.MethodPost, ""},
		{http.MethodPost, "Bearer anything"},
		{http.MethodPost, "AWS4-HMAC-SHA256 Credential=test/20250101/eu-west-1/kms/aws4_request, SignedHeaders=host, Signature=0"},
	} {
		req, err := http.NewRequest(tt.method, "http://"+s.gatewayAddr()+"/", strings.NewReader(""))
		ok(t, err)
		req.Header.Set("X-Amz-Target", "TrentService.ListKeys")
		req.Header.Set("Authorization", tt.authorization)
		resp, err := http.DefaultClient.Do(req)
		ok(t, err)
		body, _ := io.ReadAll(resp.Body) // only for the message
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			t.Errorf("unsigned request %v: response = %s %s, want 200", tt, resp.Status, body)
		}
	}
	healthCheck := exec.Command(program, "serve", "--health-check", "--listen", s.gatewayAddr())
	if out, err := healthCheck.CombinedOutput(); err != nil {
		t.Errorf("health check: %v: %s", err, out)
	}
}
