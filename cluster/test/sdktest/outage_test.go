package sdktest

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/primitive/rsa/rsatest"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// stuckGenerator is a key generator that blocks on RSA_3072 keys until the request times out.
type stuckGenerator struct{ rsatest.Generator }

// Generate implements region.Generator.
func (s *stuckGenerator) Generate(ctx context.Context, account, spec string) (primitive.Material, error) {
	if spec == "RSA_3072" {
		<-ctx.Done()
		return primitive.Material{}, ctx.Err()
	}
	return s.Generator.Generate(ctx, account, spec)
}

// strong is an SDK option that requests strong (linearizable) consistency.
func strong(o *kms.Options) {
	o.APIOptions = append(o.APIOptions, smithyhttp.AddHeaderValue("x-meridian-consistency", "strong"))
}

// outage tests timeouts in a two-node Region whose RSA key generation hangs. It then stops one
// node, so that the other has no quorum for writes or linearizable reads.
func outage(t *testing.T, fx *fixture) {
	c := nodetest.NewWith(t, func(c *node.Config) { c.Generator = new(stuckGenerator) }, 2, "ap-southeast-2")
	c.Ready()
	client := fx.recorder.client(c, "ap-southeast-2/1")
	tk := &testKeys{enabled: map[kind]string{}}
	for _, k := range []kind{symmetric, signing, macs, agreement, kem, external, primary} {
		tk.enabled[k] = *create(t, client, inputOf(k)).KeyId
	}
	tk.full, tk.alias = tk.enabled[symmetric], "alias/zoo"
	tk.ciphertext = must[kms.EncryptOutput](t)(client.Encrypt(t.Context(), &kms.EncryptInput{KeyId: new(tk.full), Plaintext: []byte("x")})).CiphertextBlob
	tk.grant = &kms.CreateGrantOutput{GrantId: new("0000000000000000000000000000000000000000000000000000000000000000")}

	slow := &kms.CreateKeyInput{KeySpec: types.KeySpecRsa3072, KeyUsage: types.KeyUsageTypeSignVerify}
	concurrently( // send CreateKey to both the leader and the follower
		func() { fails(t, client, "CreateKey", "DependencyTimeout", slow) },
		func() { fails(t, fx.recorder.client(c, "ap-southeast-2/2"), "CreateKey", "DependencyTimeout", slow) },
		func() {
			fails(t, client, "GenerateDataKeyPair", "DependencyTimeout", tk.with("GenerateDataKeyPair", "KeyPairSpec", types.DataKeyPairSpecRsa3072))
		},
		func() {
			fails(t, client, "GenerateDataKeyPairWithoutPlaintext", "DependencyTimeout", tk.with("GenerateDataKeyPairWithoutPlaintext", "KeyPairSpec", types.DataKeyPairSpecRsa3072))
		},
		func() {
			fails(t, client, "GetParametersForImport", "DependencyTimeout", tk.with("GetParametersForImport", "WrappingKeySpec", types.WrappingKeySpecRsa3072))
		},
	)
	fails(t, client, "GenerateRandom", "UnsupportedOperation", &kms.GenerateRandomInput{NumberOfBytes: new(int32(1)), Recipient: fx.recipient()}) // this cluster has no attestation roots

	c.Stop("ap-southeast-2/2")
	time.Sleep(10 * time.Second) // let the remaining node's state become stale
	confirmed := fx.recorder.client(c, "ap-southeast-2/1", strong)
	var calls []func()
	for op := range kmsapi.Operations() {
		calls = append(calls, func() { fails(t, confirmed, op.Name, "KMSInternal", tk.outageInput(op.Name)) })
	}
	concurrently(calls...)
}

// outageInput returns an input that passes validation for any operation, including those on custom
// key stores.
func (tk *testKeys) outageInput(operation string) any {
	store := new("cks-1234567890abcdef0")
	switch operation {
	case "CreateCustomKeyStore":
		return &kms.CreateCustomKeyStoreInput{CustomKeyStoreName: new("store")}
	case "GenerateRandom":
		return &kms.GenerateRandomInput{NumberOfBytes: new(int32(1))}
	}
	in := tk.input(operation)
	for _, names := range storeOperations() {
		if names == operation {
			set(in, "CustomKeyStoreId", store)
		}
	}
	return in
}

// concurrently runs the functions in parallel and waits for all of them.
func concurrently(all ...func()) {
	var wg sync.WaitGroup
	for _, f := range all {
		wg.Go(f)
	}
	wg.Wait()
}
