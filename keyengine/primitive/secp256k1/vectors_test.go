package secp256k1_test

import (
	"encoding/asn1"
	"encoding/hex"
	"math/big"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/primitive/secp256k1"
)

// TestSignatureVectors uses the RFC 6979 vectors shared by cryptocurrency libraries, such as
// trezor-crypto's ecdsa_signature test. The RFC itself has none for secp256k1.
func TestSignatureVectors(t *testing.T) {
	for _, v := range []struct{ scalar, message, r, s string }{
		{
			"0000000000000000000000000000000000000000000000000000000000000001", "Satoshi Nakamoto",
			"934b1ea10a4b3c1757e2b0c017d0b6143ce3c9a7e6a4a49860d7a6ab210ee3d8",
			"2442ce9d2b916064108014783e923ec36b49743e2ffa1c4496f01a512aafd9e5",
		},
		{
			"0000000000000000000000000000000000000000000000000000000000000001",
			"All those moments will be lost in time, like tears in rain. Time to die...",
			"8600dbd41e348fe5c9465ab92d23e3db8b98b873beecd930736488696438cb6b",
			"547fe64427496db33bf66019dacbf0039c04199abb0122918601db38a72cfc21",
		},
		{
			"fffffffffffffffffffffffffffffffebaaedce6af48a03bbfd25e8cd0364140", "Satoshi Nakamoto",
			"fd567d121db66e382991534ada77a6bd3106f0a1098c231e47993447cd6af2d0",
			"6b39cd0eb1bc8603e159ef5c20a5c8ad685a45b06ce9bebed3f153d10d93bed5",
		},
	} {
		m, err := secp256k1.Provider{}.Import(minimalPKCS8(t, unhex(t, v.scalar)))
		if err != nil {
			t.Fatal(err)
		}
		signer, err := secp256k1.Provider{}.Signer(m)
		if err != nil {
			t.Fatal(err)
		}
		want := encode(t, struct{ R, S *big.Int }{new(big.Int).SetBytes(unhex(t, v.r)), new(big.Int).SetBytes(unhex(t, v.s))})
		if err := signer.Verify(algorithm, primitive.Raw, []byte(v.message), want); err != nil {
			t.Errorf("%.20s: %v", v.message, err)
		}
	}
}

// TestPublicKeyVector checks that the public key of scalar 1 is the base point (SEC 2, section
// 2.4.1).
func TestPublicKeyVector(t *testing.T) {
	m, err := secp256k1.Provider{}.Import(minimalPKCS8(t, append(make([]byte, 31), 1)))
	if err != nil {
		t.Fatal(err)
	}
	const want = "3056301006072a8648ce3d020106052b8104000a034200" + "04" +
		"79be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798" +
		"483ada7726a3c4655da4fbfc0e1108a8fd17b448a68554199c47d08ffb10d4b8"
	if got, err := (secp256k1.Provider{}).PublicKey(m); err != nil || hex.EncodeToString(got) != want {
		t.Errorf("PublicKey = %x, %v; want %s", got, err, want)
	}
}

// minimalPKCS8 encodes a scalar as PKCS #8 DER without the optional public key.
func minimalPKCS8(t *testing.T, scalar []byte) []byte {
	type algorithm struct{ Algorithm, Curve asn1.ObjectIdentifier }
	inner := encode(t, struct {
		Version int
		Scalar  []byte
	}{1, scalar})
	return encode(t, struct {
		Version   int
		Algorithm algorithm
		Key       []byte
	}{0, algorithm{asn1.ObjectIdentifier{1, 2, 840, 10045, 2, 1}, asn1.ObjectIdentifier{1, 3, 132, 0, 10}}, inner})
}

func encode(t *testing.T, v any) []byte {
	t.Helper()
	der, err := asn1.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

func TestImportWithCompressedPoint(t *testing.T) {
	const x = "79be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798" // of the base point, whose y is even
	for prefix, valid := range map[string]bool{"02": true, "03": false} {
		point := unhex(t, prefix+x)
		type algorithm struct{ Algorithm, Curve asn1.ObjectIdentifier }
		inner := encode(t, struct {
			Version int
			Scalar  []byte
			Public  asn1.BitString `asn1:"explicit,tag:1"`
		}{1, append(make([]byte, 31), 1), asn1.BitString{Bytes: point, BitLength: 8 * len(point)}})
		der := encode(t, struct {
			Version   int
			Algorithm algorithm
			Key       []byte
		}{0, algorithm{asn1.ObjectIdentifier{1, 2, 840, 10045, 2, 1}, asn1.ObjectIdentifier{1, 3, 132, 0, 10}}, inner})
		if _, err := (secp256k1.Provider{}).Import(der); (err == nil) != valid {
			t.Errorf("Import with the prefix %s returned %v, want valid = %t", prefix, err, valid)
		}
	}
}
