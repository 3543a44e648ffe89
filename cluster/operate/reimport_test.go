package operate_test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
)

// createImportedKey creates a key of origin EXTERNAL and imports its material.
func createImportedKey(t *testing.T, c *bubbletest.Cluster, region string) string {
	t.Helper()
	user := c.KMS(region).Trying(testkit.ElectionAttempts)
	created, err := user.CreateKey(t.Context(), &kms.CreateKeyInput{Origin: types.OriginTypeExternal})
	must(t, err)
	importMaterial(t, c, region, *created.KeyMetadata.KeyId)
	return *created.KeyMetadata.KeyId
}

// importMaterial imports a key's material, which is derived from the key's ID.
func importMaterial(t *testing.T, c *bubbletest.Cluster, region, key string, options ...func(*kms.ImportKeyMaterialInput)) {
	t.Helper()
	user := c.KMS(region).Trying(testkit.ElectionAttempts)
	parameters, err := user.GetParametersForImport(t.Context(), &kms.GetParametersForImportInput{
		KeyId: &key, WrappingAlgorithm: types.AlgorithmSpecRsaesOaepSha256, WrappingKeySpec: types.WrappingKeySpecRsa2048,
	})
	must(t, err)
	public, err := x509.ParsePKIXPublicKey(parameters.PublicKey)
	must(t, err)
	material := sha256.Sum256([]byte(key))
	wrapped, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, public.(*rsa.PublicKey), material[:], nil)
	must(t, err)
	in := &kms.ImportKeyMaterialInput{
		KeyId: &key, ImportToken: parameters.ImportToken, EncryptedKeyMaterial: wrapped,
		ExpirationModel: types.ExpirationModelTypeKeyMaterialDoesNotExpire,
	}
	for _, option := range options {
		option(in)
	}
	must(t, second(user.ImportKeyMaterial(t.Context(), in)))
}

func TestImportRepairsRestoredKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east}, Nodes: 1}})
		ctx, file, rings := t.Context(), filepath.Join(t.TempDir(), "backup"), t.TempDir()
		key := createImportedKey(t, c, east)
		blob := c.KMS(east).Seal(key, "imported")
		must(t, second(c.Backup(ctx, east, file)))
		must(t, second(c.KMS(east).DeleteImportedKeyMaterial(ctx, &kms.DeleteImportedKeyMaterialInput{KeyId: &key})))
		time.Sleep(10 * time.Second)
		must(t, c.BackupRing(east, rings))

		restored, result := restoreElsewhere(t, rings, file)
		if len(result[0].Lost) != 1 {
			t.Fatalf("lost %q, want the deleted material", result[0].Lost)
		}
		next := bubbletest.New(t, bubbletest.Options{DataDir: string(restored.Dir)})
		importMaterial(t, next, east, key)
		next.KMS(east).Opens(blob, "imported")
		next.Verify()
	})
}
