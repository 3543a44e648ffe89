package keyengine_test

import (
	"errors"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// TestAlgorithmsMatchKeySpecTable checks that each key spec and usage accepts exactly its own
// algorithms.
func TestAlgorithmsMatchKeySpecTable(t *testing.T) {
	all := map[string]bool{}
	for _, s := range keyspec.All() {
		for _, u := range s.Usages {
			for _, name := range u.Names() {
				all[name] = true
			}
		}
	}
	for _, s := range keyspec.All() {
		for _, usage := range s.Usages {
			key := &keyengine.UsableKey{Spec: s.Name, Usage: usage.Name}
			if key.Symmetric() != (s.Name == keyspec.SymmetricDefault) {
				t.Errorf("%s: symmetric %t", s.Name, key.Symmetric())
			}
			for name := range all {
				want, has := usage.Algorithm(name)
				got, err := key.Algorithm(name)
				if has && (err != nil || got != want) {
					t.Errorf("%s %s: Algorithm(%s) = %+v, %v; want %+v", s.Name, usage.Name, name, got, err, want)
				}
				words := "InvalidKeyUsageException: Algorithm " + name + " is incompatible with key spec " + s.Name + "."
				if !has && (err == nil || err.Error() != words) {
					t.Errorf("%s %s: Algorithm(%s) returned %v, want %q", s.Name, usage.Name, name, err, words)
				}
			}
		}
	}
}

func TestMessages(t *testing.T) {
	for _, c := range []struct {
		spec, algorithm, kind string
		size                  int
		want                  string // expected error text; empty if allowed
	}{
		{"RSA_2048", "RSASSA_PSS_SHA_384", "", 4096, ""},
		{"RSA_2048", "RSASSA_PSS_SHA_384", "RAW", 1, ""},
		{"RSA_2048", "RSASSA_PSS_SHA_384", "RAW", 4097, "Message of 4097 bytes is longer than 4096."},
		{"RSA_2048", "RSASSA_PSS_SHA_384", "DIGEST", 48, ""},
		{"RSA_2048", "RSASSA_PSS_SHA_384", "DIGEST", 32, "Digest is invalid length for algorithm RSASSA_PSS_SHA_384."},
		{"RSA_2048", "RSASSA_PSS_SHA_384", "EXTERNAL_MU", 64, "Message type EXTERNAL_MU is incompatible with key spec RSA_2048."},
		{"ECC_NIST_P521", "ECDSA_SHA_512", "DIGEST", 64, ""},
		{"ECC_NIST_P521", "ECDSA_SHA_512", "DIGEST", 66, "Digest is invalid length for algorithm ECDSA_SHA_512."},
		{"ECC_NIST_EDWARDS25519", "ED25519_SHA_512", "RAW", 64, ""},
		{"ECC_NIST_EDWARDS25519", "ED25519_SHA_512", "DIGEST", 64, "Message type DIGEST is incompatible with algorithm ED25519_SHA_512."},
		{"ECC_NIST_EDWARDS25519", "ED25519_PH_SHA_512", "DIGEST", 64, ""},
		{"ECC_NIST_EDWARDS25519", "ED25519_PH_SHA_512", "DIGEST", 63, "Digest is invalid length for algorithm ED25519_PH_SHA_512."},
		{"ECC_NIST_EDWARDS25519", "ED25519_PH_SHA_512", "", 4096, ""},
		{"ECC_NIST_EDWARDS25519", "ED25519_PH_SHA_512", "PRE_HASH", 64, ""},
		{"ECC_NIST_EDWARDS25519", "ED25519_PH_SHA_512", "PRE_HASH", 65, "Digest is invalid length for algorithm ED25519_PH_SHA_512."},
		{"ECC_NIST_EDWARDS25519", "ED25519_SHA_512", "PRE_HASH", 64, "Message type PRE_HASH is incompatible with algorithm ED25519_SHA_512."},
		{"ML_DSA_65", "ML_DSA_SHAKE_256", "PRE_HASH", 64, "Message type PRE_HASH is incompatible with key spec ML_DSA_65."},
		{"ML_DSA_65", "ML_DSA_SHAKE_256", "RAW", 4096, ""},
		{"ML_DSA_65", "ML_DSA_SHAKE_256", "EXTERNAL_MU", 64, ""},
		{"ML_DSA_65", "ML_DSA_SHAKE_256", "EXTERNAL_MU", 32, "External Mu is invalid length for algorithm ML_DSA_SHAKE_256."},
		{"ML_DSA_65", "ML_DSA_SHAKE_256", "DIGEST", 64, "Message type DIGEST is incompatible with key spec ML_DSA_65."},
	} {
		key := &keyengine.UsableKey{Spec: c.spec, Usage: keyspec.SignVerify}
		a, err := key.Algorithm(c.algorithm)
		if err != nil {
			t.Fatal(err)
		}
		var requested *kmsapi.MessageType
		wantKind := "RAW"
		if c.kind != "" {
			requested, wantKind = new(kmsapi.MessageType(c.kind)), c.kind
		}
		kind, err := key.CheckMessage(a, requested, c.size)
		check(t, c.algorithm+" "+c.kind, err, c.want)
		if c.want == "" && kind != wantKind {
			t.Errorf("%s %q: type %s", c.algorithm, c.kind, kind)
		}
	}
}

func TestEd25519phInChinaTakesOnlyDigests(t *testing.T) {
	key := &keyengine.UsableKey{ARN: "arn:aws-cn:kms:cn-north-1:111122223333:key/x", Spec: "ECC_NIST_EDWARDS25519", Usage: keyspec.SignVerify}
	for _, c := range [][3]string{
		{"ED25519_SHA_512", "RAW", ""},
		{"ED25519_PH_SHA_512", "DIGEST", ""},
		{"ED25519_PH_SHA_512", "RAW", "Message type RAW is incompatible with algorithm ED25519_PH_SHA_512."},
		{"ED25519_PH_SHA_512", "PRE_HASH", "Message type PRE_HASH is incompatible with algorithm ED25519_PH_SHA_512."},
	} {
		a, _ := key.Algorithm(c[0])
		_, err := key.CheckMessage(a, new(kmsapi.MessageType(c[1])), 64)
		check(t, c[0]+" "+c[1], err, c[2])
	}
}

func TestEveryCryptographicOperationNamesItsKeyUsage(t *testing.T) {
	w := newFixture("us-east-1")
	w.must(t, "us-east-1", "CreateKey", `{}`)
	f := keyengine.Facts{Caller: kmsapi.Principal{Account: account}}
	for op := range kmsapi.Operations() {
		_, err := w.byRegion["us-east-1"].view().Use(f, op.Name, w.names["$k1"])
		listed := codeOf(err) != kmsapi.UnsupportedOperationException
		if want := keyengine.TracksUse(op.Name) || op.Name == "GetPublicKey"; listed != want {
			t.Errorf("keyNeeds has %s: %t, want %t", op.Name, listed, want)
		}
	}
}

func TestPlaintexts(t *testing.T) {
	for _, c := range []struct {
		spec, algorithm string
		size            int
		want            string
	}{
		{"SYMMETRIC_DEFAULT", "SYMMETRIC_DEFAULT", 4096, ""},
		{"RSA_2048", "RSAES_OAEP_SHA_1", 214, ""},
		{"RSA_2048", "RSAES_OAEP_SHA_256", 190, ""},
		{"RSA_2048", "RSAES_OAEP_SHA_256", 191, "Algorithm RSAES_OAEP_SHA_256 and key spec RSA_2048 cannot encrypt data larger than 190 bytes."},
		{"RSA_3072", "RSAES_OAEP_SHA_256", 318, ""},
		{"RSA_4096", "RSAES_OAEP_SHA_1", 471, "Algorithm RSAES_OAEP_SHA_1 and key spec RSA_4096 cannot encrypt data larger than 470 bytes."},
		{"SM2", "SM2PKE", 1025, "Algorithm SM2PKE and key spec SM2 cannot encrypt data larger than 1024 bytes."},
	} {
		key := &keyengine.UsableKey{Spec: c.spec, Usage: keyspec.EncryptDecrypt}
		a, err := key.Algorithm(c.algorithm)
		if err != nil {
			t.Fatal(err)
		}
		check(t, c.spec+" "+c.algorithm, key.CheckPlaintext(a, c.size), c.want)
	}
}

// check asserts that err is a ValidationException with the message want, or nil if want is empty.
func check(t *testing.T, what string, err error, want string) {
	t.Helper()
	var f *kmsapi.Error
	switch {
	case want == "" && err != nil:
		t.Errorf("%s: %v", what, err)
	case want != "" && (!errors.As(err, &f) || f.Code != kmsapi.ValidationException || f.Message != want):
		t.Errorf("%s: got %v, want %q", what, err, want)
	}
}

// TestNewKeySpec checks that each key spec is accepted only in the partitions that support it.
func TestNewKeySpec(t *testing.T) {
	aws, china := keyengine.Place{Partition: "aws", Region: "us-east-1"}, keyengine.Place{Partition: "aws-cn", Region: "cn-north-1"}
	for _, s := range keyspec.All() {
		for _, u := range s.Usages {
			for _, p := range []keyengine.Place{aws, china} {
				name, err := keyengine.NewKeySpec(p, &kmsapi.CreateKeyRequest{
					KeySpec: new(kmsapi.KeySpec(s.Name)), KeyUsage: new(kmsapi.KeyUsageType(u.Name)),
				})
				if s.In(p.Partition) {
					if err != nil || name != s.Name {
						t.Errorf("%s %s in %s: %s, %v", s.Name, u.Name, p.Region, name, err)
					}
					continue
				}
				var f *kmsapi.Error
				if !errors.As(err, &f) || f.Code != kmsapi.UnsupportedOperationException {
					t.Errorf("%s %s in %s: %s, %v", s.Name, u.Name, p.Region, name, err)
				}
			}
		}
	}
}
