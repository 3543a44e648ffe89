package sdktest

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/x509"
	"hash"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	"github.com/emmansun/gmsm/sm2"
	"github.com/emmansun/gmsm/smx509"

	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/keyengine/primitive/keywrap"
)

// wrap encrypts key material for import, with the public key from GetParametersForImport.
func wrap(t *testing.T, spki []byte, algorithm types.AlgorithmSpec, material []byte) []byte {
	t.Helper()
	if algorithm == types.AlgorithmSpecSm2pke {
		public, err := smx509.ParsePKIXPublicKey(spki)
		ok(t, err)
		encrypted, err := sm2.EncryptASN1(rand.Reader, public.(*ecdsa.PublicKey), material)
		ok(t, err)
		return encrypted
	}
	public, err := x509.ParsePKIXPublicKey(spki)
	ok(t, err)
	var h hash.Hash = sha256.New()
	if strings.HasSuffix(string(algorithm), "SHA_1") {
		h = sha1.New()
	}
	var rest []byte
	if strings.HasPrefix(string(algorithm), "RSA_AES") {
		kek := make([]byte, 32)
		rand.Read(kek)
		rest, err = keywrap.Wrap(kek, material)
		ok(t, err)
		material = kek
	}
	encrypted, err := rsa.EncryptOAEP(h, rand.Reader, public.(*rsa.PublicKey), material, nil)
	ok(t, err)
	return append(encrypted, rest...)
}

// importInput completes an ImportKeyMaterial request with an import token and material wrapped with
// the given algorithm.
func importInput(t *testing.T, c *kms.Client, in kms.ImportKeyMaterialInput, algorithm types.AlgorithmSpec, wrapper types.WrappingKeySpec, material []byte) *kms.ImportKeyMaterialInput {
	t.Helper()
	p := must[kms.GetParametersForImportOutput](t)(c.GetParametersForImport(t.Context(), &kms.GetParametersForImportInput{KeyId: in.KeyId, WrappingAlgorithm: algorithm, WrappingKeySpec: wrapper}))
	equal(t, "hours that the parameters are valid", int(time.Until(*p.ParametersValidTo).Round(time.Hour).Hours()), 24)
	equal(t, "GetParametersForImport's KeyId", strings.HasSuffix(*p.KeyId, *in.KeyId), true)
	in.ImportToken, in.EncryptedKeyMaterial = p.ImportToken, wrap(t, p.PublicKey, algorithm, material)
	if in.ValidTo == nil {
		in.ExpirationModel = types.ExpirationModelTypeKeyMaterialDoesNotExpire
	}
	return &in
}

// oaepImportInput calls importInput with RSAES_OAEP_SHA_256 and a 2048-bit wrapping key.
func oaepImportInput(t *testing.T, c *kms.Client, in kms.ImportKeyMaterialInput, material []byte) *kms.ImportKeyMaterialInput {
	t.Helper()
	return importInput(t, c, in, types.AlgorithmSpecRsaesOaepSha256, types.WrappingKeySpecRsa2048, material)
}

// imports tests every wrapping algorithm, then the reimport, rotation and deletion of imported key
// material.
func imports(t *testing.T, fx *fixture) {
	ctx, c := t.Context(), fx.east
	private, err := fx.keys.Generate(ctx, "", "ECC_NIST_P256") // every wrapping algorithm accepts this spec
	ok(t, err)
	for _, wrapper := range types.WrappingKeySpec("").Values() {
		for _, algorithm := range types.AlgorithmSpec("").Values() {
			client, works := c, wrapper != types.WrappingKeySpecSm2 && algorithm != types.AlgorithmSpecSm2pke
			if wrapper == types.WrappingKeySpecSm2 && algorithm == types.AlgorithmSpecSm2pke {
				client, works = fx.china, true
			}
			key := create(t, client, kms.CreateKeyInput{
				Origin: types.OriginTypeExternal, KeySpec: types.KeySpecEccNistP256, KeyUsage: types.KeyUsageTypeSignVerify,
			})
			if !works || algorithm == types.AlgorithmSpecRsaesPkcs1V15 {
				code := "Validation"
				if wrapper == types.WrappingKeySpecSm2 {
					code = "UnsupportedOperation" // outside China
				}
				fails(t, client, "GetParametersForImport", code, &kms.GetParametersForImportInput{KeyId: key.KeyId, WrappingAlgorithm: algorithm, WrappingKeySpec: wrapper})
				continue
			}
			must[kms.ImportKeyMaterialOutput](t)(client.ImportKeyMaterial(ctx, importInput(t, client, kms.ImportKeyMaterialInput{KeyId: key.KeyId}, algorithm, wrapper, private.Bytes())))
			equal(t, "the state", describe(t, client, key.KeyId).KeyState, types.KeyStateEnabled)
		}
	}

	one, two := bytes.Repeat([]byte{1}, 32), bytes.Repeat([]byte{2}, 32)
	key := create(t, c, kms.CreateKeyInput{Origin: types.OriginTypeExternal})
	equal(t, "the state", key.KeyState, types.KeyStatePendingImport)
	equal(t, "a material is shown", key.CurrentKeyMaterialId != nil || key.ExpirationModel != "", false)
	until := time.Now().Add(48 * time.Hour).Truncate(time.Second)
	in := oaepImportInput(t, c, kms.ImportKeyMaterialInput{KeyId: key.KeyId, ValidTo: &until, ExpirationModel: types.ExpirationModelTypeKeyMaterialExpires, KeyMaterialDescription: new("the first")}, one)
	imported := must[kms.ImportKeyMaterialOutput](t)(c.ImportKeyMaterial(ctx, in))
	equal(t, "ImportKeyMaterial's KeyId", *imported.KeyId, *key.Arn)
	m := describe(t, c, key.KeyId)
	equal(t, "CurrentKeyMaterialId", *m.CurrentKeyMaterialId, *imported.KeyMaterialId)
	equal(t, "ExpirationModel", m.ExpirationModel, types.ExpirationModelTypeKeyMaterialExpires)
	equal(t, "ValidTo", m.ValidTo.Equal(until), true)

	fails(t, c, "ImportKeyMaterial", "IncorrectKeyMaterial", oaepImportInput(t, c, kms.ImportKeyMaterialInput{KeyId: key.KeyId}, two))
	broken := oaepImportInput(t, c, kms.ImportKeyMaterialInput{KeyId: key.KeyId}, one)
	broken.EncryptedKeyMaterial[0] ^= 1
	fails(t, c, "ImportKeyMaterial", "InvalidCiphertext", broken)
	other := create(t, c, kms.CreateKeyInput{Origin: types.OriginTypeExternal})
	foreign := oaepImportInput(t, c, kms.ImportKeyMaterialInput{KeyId: other.KeyId}, one)
	foreign.KeyId = key.KeyId
	fails(t, c, "ImportKeyMaterial", "InvalidImportToken", foreign)

	again := must[kms.ImportKeyMaterialOutput](t)(c.ImportKeyMaterial(ctx, oaepImportInput(t, c, kms.ImportKeyMaterialInput{KeyId: key.KeyId, ImportType: types.ImportTypeExistingKeyMaterial, KeyMaterialId: imported.KeyMaterialId}, one)))
	equal(t, "the same material's id", *again.KeyMaterialId, *imported.KeyMaterialId)
	equal(t, "ExpirationModel", describe(t, c, key.KeyId).ExpirationModel, types.ExpirationModelTypeKeyMaterialDoesNotExpire)
	second := must[kms.ImportKeyMaterialOutput](t)(c.ImportKeyMaterial(ctx, oaepImportInput(t, c, kms.ImportKeyMaterialInput{
		KeyId: key.KeyId, ImportType: types.ImportTypeNewKeyMaterial, ValidTo: &until, ExpirationModel: types.ExpirationModelTypeKeyMaterialExpires,
	}, two)))
	list := must[kms.ListKeyRotationsOutput](t)(c.ListKeyRotations(ctx, &kms.ListKeyRotationsInput{KeyId: key.KeyId, IncludeKeyMaterial: types.IncludeKeyMaterialAllKeyMaterial})).Rotations
	equal(t, "materials", len(list), 2)
	equal(t, "the description of the first", val(list[0].KeyMaterialDescription), "the first")
	equal(t, "ExpirationModel of the first", list[0].ExpirationModel, types.ExpirationModelTypeKeyMaterialDoesNotExpire)
	equal(t, "state of the second", list[1].KeyMaterialState, types.KeyMaterialStatePendingRotation)
	equal(t, "ImportState of the second", list[1].ImportState, types.ImportStateImported)
	equal(t, "ValidTo of the second", list[1].ValidTo.Equal(until), true)
	must[kms.RotateKeyOnDemandOutput](t)(c.RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: key.KeyId}))
	equal(t, "the material after the rotation", *describe(t, c, key.KeyId).CurrentKeyMaterialId, *second.KeyMaterialId)
	deleted := must[kms.DeleteImportedKeyMaterialOutput](t)(c.DeleteImportedKeyMaterial(ctx, &kms.DeleteImportedKeyMaterialInput{KeyId: key.KeyId, KeyMaterialId: imported.KeyMaterialId}))
	equal(t, "DeleteImportedKeyMaterial's KeyId", *deleted.KeyId, *key.Arn)
	equal(t, "DeleteImportedKeyMaterial's KeyMaterialId", *deleted.KeyMaterialId, *imported.KeyMaterialId)
	equal(t, "the state", describe(t, c, key.KeyId).KeyState, types.KeyStatePendingImport)
	fails(t, c, "DeleteImportedKeyMaterial", "Validation", &kms.DeleteImportedKeyMaterialInput{KeyId: key.KeyId, KeyMaterialId: new(strings.Repeat("0", 64))})
}

// importOfEverySpec imports material for every importable key spec and checks the resulting key.
func importOfEverySpec(t *testing.T, fx *fixture) {
	set := builtin.Set()
	for _, s := range keyspec.All() {
		if !s.Importable {
			continue
		}
		client := fx.east
		if !s.In("aws") {
			client = fx.china
		}
		created, err := fx.keys.Generate(t.Context(), "", s.Name)
		ok(t, err)
		material := created.Bytes()
		u := s.Usages[0]
		key := create(t, client, kms.CreateKeyInput{KeySpec: types.KeySpec(s.Name), KeyUsage: types.KeyUsageType(u.Name), Origin: types.OriginTypeExternal})
		algorithm := types.AlgorithmSpecRsaesOaepSha256
		if s.Class == keyspec.Asymmetric {
			algorithm = types.AlgorithmSpecRsaAesKeyWrapSha256
		}
		in := importInput(t, client, kms.ImportKeyMaterialInput{KeyId: key.KeyId}, algorithm, types.WrappingKeySpecRsa2048, material)
		imported := must[kms.ImportKeyMaterialOutput](t)(client.ImportKeyMaterial(t.Context(), in))
		equal(t, "a KeyMaterialId of "+s.Name, imported.KeyMaterialId != nil, s.Rotates)
		m := describe(t, client, key.KeyId)
		equal(t, "the state of "+s.Name, m.KeyState, types.KeyStateEnabled)
		equal(t, "the Origin of "+s.Name, m.Origin, types.OriginTypeExternal)
		if s.Class == keyspec.Asymmetric {
			m, err := set.Import(s.Name, material)
			ok(t, err)
			want, err := set.PublicKey(s.Name, m)
			ok(t, err)
			publicKey := must[kms.GetPublicKeyOutput](t)(client.GetPublicKey(t.Context(), &kms.GetPublicKeyInput{KeyId: key.KeyId}))
			equal(t, "the public key of "+s.Name, string(publicKey.PublicKey), string(want))
		}
	}
}
