package seed_test

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/region/adminapi"
)

const rotatedKey = "11111111-2222-4333-8444-555555555555"

// withBackingKeys calls do with a new cluster whose key has the numbered BackingKeys.
func withBackingKeys(t *testing.T, numbers []int, do func(*testing.T, *bubbletest.Cluster)) {
	var backing []string
	for _, n := range numbers {
		backing = append(backing, fmt.Sprintf("%064x", n))
	}
	text := fmt.Appendf(nil, "Keys: [{Metadata: {KeyId: %s}, BackingKeys: [%s]}]", rotatedKey, strings.Join(backing, ", "))
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east}, Nodes: 1}})
		f, err := seed.Parse(text, builtin.Set())
		kmstest.OK(t, err)
		kmstest.OK(t, f.AssignRegions([]string{east}))
		_, err = f.Apply(t.Context(), c.Client())
		kmstest.OK(t, err)
		do(t, c)
	})
}

// Each ciphertext comes from an earlier run of the server, with fewer BackingKeys.
func TestEveryBackingKeyDecrypts(t *testing.T) {
	encrypt := func(t *testing.T, c *bubbletest.Cluster) []byte {
		out, err := c.KMS(east).Encrypt(t.Context(), &kms.EncryptInput{KeyId: new(rotatedKey), Plaintext: []byte("order")})
		kmstest.OK(t, err)
		return out.CiphertextBlob
	}
	decrypt := func(t *testing.T, c *bubbletest.Cluster, blob []byte) (*kms.DecryptOutput, error) {
		return c.KMS(east).Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: blob})
	}
	var first, second, last []byte
	withBackingKeys(t, []int{1}, func(t *testing.T, c *bubbletest.Cluster) { first = encrypt(t, c) })
	withBackingKeys(t, []int{1, 2}, func(t *testing.T, c *bubbletest.Cluster) { second = encrypt(t, c) })

	var many []int
	for n := range keyengine.MaxOnDemandRotations + 2 {
		many = append(many, n+1)
	}
	withBackingKeys(t, many, func(t *testing.T, c *bubbletest.Cluster) {
		last = encrypt(t, c)
		materials := map[string]bool{}
		for _, blob := range [][]byte{first, second, last} {
			out, err := decrypt(t, c, blob)
			kmstest.OK(t, err)
			materials[*out.KeyMaterialId] = true
		}
		if len(materials) != 3 {
			t.Errorf("Decrypt named the materials %v, want three", materials)
		}
		_, err := c.KMS(east).RotateKeyOnDemand(t.Context(), &kms.RotateKeyOnDemandInput{KeyId: new(rotatedKey)})
		kmstest.OK(t, err)
	})
	withBackingKeys(t, many[len(many)-1:], func(t *testing.T, c *bubbletest.Cluster) {
		_, err := decrypt(t, c, last)
		kmstest.OK(t, err)
		_, err = decrypt(t, c, first)
		kmstest.Refused(t, err, "InvalidCiphertextException")
	})
}

// An interrupted run sends its rotations again.
func TestRepeatedRotationDoesNothing(t *testing.T) {
	withBackingKeys(t, []int{1, 2}, func(t *testing.T, c *bubbletest.Cluster) {
		again := adminapi.SeedKey{Account: seed.DefaultAccount, KeyID: rotatedKey, Material: make([]byte, 32), Rotation: 1}
		kmstest.OK(t, seed.NewLeaderCache(c.Client()).Do(t.Context(), east, func(_ context.Context, leader *adminapi.Client) error {
			_, err := leader.SeedKey(t.Context(), again)
			return err
		}))
		out, err := c.KMS(east).ListKeyRotations(t.Context(), &kms.ListKeyRotationsInput{KeyId: new(rotatedKey)})
		kmstest.OK(t, err)
		if len(out.Rotations) != 1 {
			t.Errorf("the key has %d rotations, want 1", len(out.Rotations))
		}
	})
}

func TestVersion2Keys(t *testing.T) {
	pkcs8 := func(key any) []byte {
		der, err := x509.MarshalPKCS8PrivateKey(key)
		kmstest.OK(t, err)
		return der
	}
	asPEM := func(der []byte) string {
		return fmt.Sprintf("PrivateKeyPem: %q", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	}
	secret := bytes.Repeat([]byte{0xab}, 48)
	ecKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	kmstest.OK(t, err)
	p256, edwards := pkcs8(ecKey), pkcs8(ed25519.NewKeyFromSeed(secret[:32]))
	seedOnly := mlDSA44(t, asn1.RawValue{Class: asn1.ClassContextSpecific, Bytes: secret[:32]})
	both := mlDSA44(t, struct{ Seed, Expanded []byte }{secret[:32], make([]byte, 2560)})
	for _, tc := range []struct {
		metadata, material string
		want               []byte
		wantError          string
	}{
		{"Description: orders", fmt.Sprintf("BackingKeys: [%x]", secret[:32]), secret[:32], ""},
		{"KeySpec: HMAC_384, KeyUsage: GENERATE_VERIFY_MAC", fmt.Sprintf("BackingKeys: [%x]", secret), secret, ""},
		{"KeySpec: ECC_NIST_P256, KeyUsage: KEY_AGREEMENT", asPEM(p256), p256, ""},
		{"KeyUsage: SIGN_VERIFY", asPEM(p256), p256, ""},
		{"KeySpec: ECC_NIST_EDWARDS25519, KeyUsage: SIGN_VERIFY", asPEM(edwards), edwards, ""},
		{"KeySpec: ML_DSA_44, KeyUsage: SIGN_VERIFY", asPEM(seedOnly), seedOnly, ""},
		{"KeySpec: ML_DSA_44, KeyUsage: SIGN_VERIFY", asPEM(both), seedOnly, ""},
		{"KeySpec: RSA_2048, KeyUsage: SIGN_VERIFY", asPEM(p256), nil, "line 3: key material is not valid for key spec RSA_2048"},
		{"KeySpec: ECC_NIST_P256, KeyUsage: SIGN_VERIFY", fmt.Sprintf("BackingKeys: [%x]", p256), p256, ""},
		{"KeySpec: SYMMETRIC_DEFAULT", "BackingKeys: [abcd]", nil, "line 3: key material is not valid"},
	} {
		text := fmt.Appendf(nil, "Version: 2\nKeys:\n- {KeyId: %s, Metadata: {%s}, Material: {%s}}\n"+
			"Aliases: [{AliasName: alias/a, TargetKeyId: %[1]s}, {AliasName: b, TargetKeyId: %[1]s}]",
			rotatedKey, tc.metadata, tc.material)
		f, err := seed.Parse(text, builtin.Set())
		if tc.wantError != "" {
			if err == nil || !strings.Contains(err.Error(), tc.wantError) {
				t.Errorf("%s: got %v, want %q", tc.metadata, err, tc.wantError)
			}
			continue
		}
		kmstest.OK(t, err)
		kmstest.OK(t, f.AssignRegions([]string{east}))
		k := f.Keys[0]
		if k.ID != rotatedKey {
			t.Errorf("%s: key ID = %q, want %q", tc.metadata, k.ID, rotatedKey)
		}
		if !bytes.Equal(k.Material, tc.want) {
			t.Errorf("%s: material = %x, want %x", tc.metadata, k.Material, tc.want)
		}
		if got, want := fmt.Sprint(k.Aliases), "[alias/a alias/b]"; got != want {
			t.Errorf("%s: aliases = %q, want %q", tc.metadata, got, want)
		}
		if f.Notes != nil {
			t.Errorf("%s: notes = %v, want nil", tc.metadata, f.Notes)
		}
	}
}

func TestListedKeyNeedsNoMaterial(t *testing.T) {
	const pair = "KeySpec: ECC_NIST_P256, KeyUsage: SIGN_VERIFY"
	truncated := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: []byte{0x30}})
	for _, tc := range []struct{ metadata, fields, wantNote string }{
		{pair, "", "random key pair"},
		{pair, "PrivateKeyPem: ''", "random key pair"},
		{pair, "PrivateKeyPem: null", "random key pair"},
		{"Description: orders", "PrivateKeyPem: placeholder", "ignoring the invalid PrivateKeyPem"},
		{pair + ", Origin: EXTERNAL", "", ""},
		{"KeySpec: HMAC_256", "", ""},
		{"Description: orders", "", ""},
		{"KeySpec: SYMMETRIC_DEFAULT", "PrivateKeyPem: unused", "ignoring PrivateKeyPem"},
	} {
		text := fmt.Appendf(nil, "Keys: [{Metadata: {KeyId: %s, %s}, %s}]", rotatedKey, tc.metadata, tc.fields)
		f, err := seed.Parse(text, builtin.Set())
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		if len(f.Keys) != 1 || f.Keys[0].Material != nil {
			t.Errorf("%s: got %+v, want one key without material", text, f.Keys)
		}
		notes := strings.Join(f.Notes, "\n")
		if !strings.Contains(notes, tc.wantNote) || (tc.wantNote == "" && notes != "") {
			t.Errorf("%s: got the notes %q, want %q", text, notes, tc.wantNote)
		}
	}

	for _, invalid := range []string{"placeholder", "[a]", fmt.Sprintf("%q", truncated)} {
		text := fmt.Appendf(nil, "Keys: [{Metadata: {KeyId: %s, %s}, PrivateKeyPem: %s}]", rotatedKey, pair, invalid)
		if _, err := seed.Parse(text, builtin.Set()); err == nil {
			t.Errorf("%s: the invalid private key was accepted", text)
		}
	}

	grouped := fmt.Appendf(nil, "Keys: {Asymmetric: {Rsa: [{Metadata: {KeyId: %s}}]}}", rotatedKey)
	_, err := seed.Parse(grouped, builtin.Set())
	if err == nil || !strings.Contains(err.Error(), "PrivateKeyPem is missing") {
		t.Errorf("a grouped key pair without material: got %v", err)
	}
}

// mlDSA44 returns a PKCS #8 key with one of the forms of RFC 9881.
func mlDSA44(t *testing.T, form any) []byte {
	t.Helper()
	inner, err := asn1.Marshal(form)
	kmstest.OK(t, err)
	der, err := asn1.Marshal(struct {
		Version    int
		Algorithm  pkix.AlgorithmIdentifier
		PrivateKey []byte
	}{0, pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, 3, 17}}, inner})
	kmstest.OK(t, err)
	return der
}

func TestUnusedMaterialIsNoted(t *testing.T) {
	for material, want := range map[string]string{
		"Material: {BackingKey: [00]}":                                       `ignoring the unknown field "BackingKey" of Material`,
		fmt.Sprintf("Material: {BackingKeys: [%064x], PrivateKeyPem: x}", 1): "ignoring PrivateKeyPem",
	} {
		f, err := seed.Parse(fmt.Appendf(nil, "Keys: [{KeyId: %s, %s}]", rotatedKey, material), builtin.Set())
		kmstest.OK(t, err)
		if len(f.Notes) != 1 || !strings.Contains(f.Notes[0], want) {
			t.Errorf("%s: got the notes %q, want %q", material, f.Notes, want)
		}
	}
}
