package node_test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"testing"
	"testing/synctest"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	"github.com/emmansun/gmsm/ecdh"

	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestAllKeyTypesWorkAcrossRegions checks that signatures and MACs verify in another Region, and
// that every Region decrypts a ciphertext made with the public key.
func TestAllKeyTypesWorkAcrossRegions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1", "eu-west-1")
		c.Ready()
		checkCrossRegionVerify(c, types.KeySpecEccNistP256, types.SigningAlgorithmSpecEcdsaSha256)

		ctx, local, remote := t.Context(), c.Client(eastNode), c.Client(westNode)
		message := []byte("of one Region, for another")
		macs := replicated(c, kms.CreateKeyInput{KeySpec: types.KeySpecHmac256, KeyUsage: types.KeyUsageTypeGenerateVerifyMac})
		mac := must(remote.GenerateMac(ctx, &kms.GenerateMacInput{KeyId: macs, Message: message, MacAlgorithm: types.MacAlgorithmSpecHmacSha256}))(t)
		if verified, err := local.VerifyMac(ctx, &kms.VerifyMacInput{KeyId: macs, Message: message, Mac: mac.Mac, MacAlgorithm: mac.MacAlgorithm}); err != nil || !verified.MacValid {
			t.Errorf("VerifyMac in the other Region: %+v, %v", verified, err)
		}

		encrypts := replicated(c, kms.CreateKeyInput{KeySpec: types.KeySpecRsa2048, KeyUsage: types.KeyUsageTypeEncryptDecrypt})
		publicKey := must(local.GetPublicKey(ctx, &kms.GetPublicKeyInput{KeyId: encrypts}))(t)
		public := must(x509.ParsePKIXPublicKey(publicKey.PublicKey))(t).(*rsa.PublicKey)
		sealed := must(rsa.EncryptOAEP(sha256.New(), rand.Reader, public, message, nil))(t)
		for _, client := range []*kms.Client{local, remote} {
			decrypted, err := client.Decrypt(ctx, &kms.DecryptInput{
				KeyId: encrypts, CiphertextBlob: sealed, EncryptionAlgorithm: types.EncryptionAlgorithmSpecRsaesOaepSha256,
			})
			if err != nil || string(decrypted.Plaintext) != string(message) {
				t.Errorf("Decrypt of a ciphertext from outside: %v, %v", decrypted, err)
			}
		}
	})
}

func TestSM2KeysWorkAcrossChinaRegions(t *testing.T) {
	// The library creates a long-lived channel on first use, which must happen outside the synctest
	// bubble.
	must(ecdh.P256().GenerateKey(rand.Reader))(t)
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "cn-north-1", "cn-northwest-1")
		c.Ready()
		checkCrossRegionVerify(c, types.KeySpecSm2, types.SigningAlgorithmSpecSm2dsa)
	})
}

func checkCrossRegionVerify(c *nodetest.Cluster, spec types.KeySpec, algorithm types.SigningAlgorithmSpec) {
	c.T.Helper()
	ctx, local, remote := c.T.Context(), c.Client(c.File.Regions[0].Nodes[0].Name), c.Client(c.File.Regions[1].Nodes[0].Name)
	id, message := replicated(c, kms.CreateKeyInput{KeySpec: spec, KeyUsage: types.KeyUsageTypeSignVerify}), []byte("signed in one Region")
	signed := must(local.Sign(ctx, &kms.SignInput{KeyId: id, Message: message, SigningAlgorithm: algorithm}))(c.T)
	verify := &kms.VerifyInput{KeyId: id, Message: message, SigningAlgorithm: algorithm, Signature: signed.Signature}
	if verified, err := remote.Verify(ctx, verify); err != nil || !verified.SignatureValid {
		c.T.Errorf("Verify in the other Region: %+v, %v", verified, err)
	}
	verify.Message = []byte("something else")
	_, err := remote.Verify(ctx, verify)
	wantCode(c.T, "Verify of another message", err, "KMSInvalidSignatureException")
}
