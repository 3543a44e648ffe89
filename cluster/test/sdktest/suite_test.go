package sdktest

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/keyengine/attestation"
	"github.com/meridian-kms/meridian/keyengine/attestation/attestationtest"
	"github.com/meridian-kms/meridian/keyengine/primitive/rsa/rsatest"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

const (
	account = "000000000000"
	root    = "arn:aws:iam::" + account + ":root"
	alice   = "arn:aws:iam::" + account + ":user/alice"
)

// identityFile enables the development keys, which act as account root users, and adds one service
// principal.
const identityFile = `
developmentKeys: true
services: [{name: logs.amazonaws.com, accessKeys: [{id: AKIALOGS000000000001, secret: logs-secret}]}]
`

// fixture holds the cluster and clients that all test cases share.
type fixture struct {
	cluster           *nodetest.Cluster
	recorder          *recorder
	keys              *rsatest.Generator
	east, west, china *kms.Client
	enclave           *attestationtest.Enclave
	document          []byte // the enclave's attestation document
	identity          string // path of the identity file
	ran               atomic.Int32
}

// testCase is one subtest of the suite. Cases marked serial run in order, after the parallel ones.
type testCase struct {
	name   string
	run    func(*testing.T, *fixture)
	serial bool
}

func testCases() []testCase {
	return []testCase{
		{name: "keys of every spec", run: keysOfEverySpec},
		{name: "keys of China", run: keysOfChina},
		{name: "symmetric cryptography", run: symmetricCryptography},
		{name: "data keys", run: dataKeys},
		{name: "recipients", run: recipients},
		{name: "aliases", run: aliases},
		{name: "properties of a key", run: properties},
		{name: "grants", run: grants},
		{name: "grants for services", run: serviceGrants},
		{name: "keys of other accounts", run: sharedKeys},
		{name: "rotation", run: rotation},
		{name: "imports", run: imports},
		{name: "import of every spec", run: importOfEverySpec},
		{name: "several Regions", run: severalRegions},
		{name: "pages", run: pages},
		{name: "custom key stores", run: customKeyStores},
		{name: "the AWS CLI", run: commandLine},
		{name: "errors", run: errorsOfEveryOperation},
		{name: "claims about AWS", run: claims},
		{name: "outage", run: func(t *testing.T, fx *fixture) {
			synctest.Test(t, func(t *testing.T) { outage(t, fx) })
		}},
		{name: "partitioned Regions", run: partitioned, serial: true},
		{name: "time", run: timePasses, serial: true},
	}
}

// do runs a test case. It recovers from a panic, typically a nil response field, so that other
// cases still run.
func (tc testCase) do(t *testing.T, fx *fixture) {
	fx.ran.Add(1)
	defer func() {
		if r := recover(); r != nil {
			t.Errorf("panic, probably from a missing response field: %v\n%s", r, debug.Stack())
		}
	}()
	tc.run(t, fx)
}

// TestSDK runs the suite and checks its coverage of the KMS service model.
func TestSDK(t *testing.T) {
	fx := newFixture(t)
	t.Run("parallel", func(t *testing.T) {
		for _, p := range testCases() {
			if !p.serial {
				t.Run(p.name, func(t *testing.T) {
					t.Parallel()
					p.do(t, fx)
				})
			}
		}
	})
	for _, p := range testCases() {
		if p.serial {
			t.Run(p.name, func(t *testing.T) { p.do(t, fx) })
		}
	}
	if int(fx.ran.Load()) != len(testCases()) {
		t.Log("some test cases were filtered out, so service model coverage was not checked")
		return
	}
	fx.recorder.compare(t)
	fx.compareWithCloudTrail(t)
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	authority := attestationtest.NewAuthority(time.Now())
	roots, err := attestation.ParseRoots(authority.Root())
	if err != nil {
		t.Fatal(err)
	}
	keys := new(rsatest.Generator)
	fx := &fixture{recorder: newRecorder(), keys: keys, enclave: attestationtest.NewEnclave()}
	fx.document = authority.Document(fx.enclave, time.Now())
	fx.identity = filepath.Join(t.TempDir(), "identity.yaml")
	ok(t, os.WriteFile(fx.identity, []byte(identityFile), 0o600))
	fx.cluster = nodetest.NewWith(t, func(c *node.Config) {
		c.Attestation = roots
		c.Generator = keys
		c.Identity = fx.identity
		extendXKSTimeout(c)
	}, 1, "us-east-1", "eu-west-1", "cn-north-1")
	fx.cluster.Ready()
	fx.east, fx.west, fx.china = fx.client("us-east-1/1"), fx.client("eu-west-1/1"), fx.client("cn-north-1/1")
	return fx
}

func (fx *fixture) client(name string) *kms.Client { return fx.recorder.client(fx.cluster, name) }

// recipient returns the Recipient request field for the test enclave.
func (fx *fixture) recipient() *types.RecipientInfo {
	return &types.RecipientInfo{AttestationDocument: fx.document, KeyEncryptionAlgorithm: types.KeyEncryptionMechanismRsaesOaepSha256}
}

// must returns a function that unwraps an SDK result and fails the test on error.
func must[T any](t *testing.T) func(*T, error) *T {
	return func(out *T, err error) *T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
}

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// equal reports a test error if got differs from want.
func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s is %v, want %v", what, got, want)
	}
}

// val returns *p, or the zero value if p is nil.
func val[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}

// create creates a key and returns its metadata.
func create(t *testing.T, client *kms.Client, in kms.CreateKeyInput) *types.KeyMetadata {
	t.Helper()
	return must[kms.CreateKeyOutput](t)(client.CreateKey(t.Context(), &in)).KeyMetadata
}

// describe returns a key's metadata.
func describe(t *testing.T, client *kms.Client, id *string) *types.KeyMetadata {
	t.Helper()
	return must[kms.DescribeKeyOutput](t)(client.DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: id})).KeyMetadata
}
