package throttle_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/throttle"
)

const me, other = "111122223333", "444455556666"

// clock is a manually advanced clock.
type clock struct{ at time.Time }

func (c *clock) now() time.Time { return c.at }

func op(name string) *kmsapi.Operation {
	found, ok := kmsapi.Lookup(name)
	if !ok {
		panic(name)
	}
	return found
}

// countAdmitted sends up to 1000 requests and returns how many were admitted before throttling.
func countAdmitted(t *testing.T, call func() *kmsapi.Error) int {
	t.Helper()
	for n := range 1000 {
		f := call()
		if f == nil {
			continue
		}
		if f.Code != "ThrottlingException" || f.StatusCode() != 400 || !strings.HasPrefix(f.Message, "You have exceeded the rate at which you may call KMS.") {
			t.Errorf("the fault is %d %v", f.StatusCode(), f)
		}
		return n
	}
	return 1000
}

func TestRates(t *testing.T) {
	c := &clock{time.Unix(1000, 0)}
	l := throttle.New(throttle.Profile{"CreateKey": 5, "ListKeys": 30, "EnableKey": 0, "GetParametersForImport": 0.25}, 3, c.now)
	create := func(id string) func() *kmsapi.Error {
		return func() *kmsapi.Error { return l.Admit(id, op("CreateKey"), &kmsapi.CreateKeyRequest{}) }
	}
	list := func() *kmsapi.Error { return l.AdmitShare(me, op("ListKeys"), &kmsapi.ListKeysRequest{}) }
	enable := func() *kmsapi.Error { return l.Admit(me, op("EnableKey"), &kmsapi.EnableKeyRequest{}) }
	parameters := func() *kmsapi.Error {
		return l.Admit(me, op("GetParametersForImport"), &kmsapi.GetParametersForImportRequest{})
	}
	describe := func() *kmsapi.Error { return l.AdmitShare(me, op("DescribeKey"), &kmsapi.DescribeKeyRequest{}) }
	for _, step := range []struct {
		name string
		wait time.Duration
		call func() *kmsapi.Error
		want int
	}{
		{"initial burst", 0, create(me), 5},
		{"another account has its own", 0, create(other), 5},
		{"another operation has its own, and a node its share", 0, list, 10},
		{"missing quota is unlimited", 0, describe, 1000},
		{"rate 0 rejects everything", 0, enable, 0},
		{"burst is at least 1", 0, parameters, 1},
		{"not yet", 3 * time.Second, parameters, 0},
		{"token refilled", time.Second, parameters, 1},
		{"burst is capped at one second", time.Hour, create(me), 5},
		{"partial refill", 200 * time.Millisecond, create(me), 1},
		{"the other account's too", 0, create(other), 5},
		{"rate 0 never refills", time.Hour, enable, 0},
	} {
		c.at = c.at.Add(step.wait)
		if got := countAdmitted(t, step.call); got != step.want {
			t.Errorf("%s: %d calls passed, want %d", step.name, got, step.want)
		}
	}
}

// TestCallerAtQuotaIsAdmitted sends requests at exactly a node's share of the quota. Floating-point
// rounding in the refill must not cause throttling.
func TestCallerAtQuotaIsAdmitted(t *testing.T) {
	for nodes := 1; nodes <= 7; nodes++ {
		for n := 1; n <= 50; n++ {
			for _, pace := range []struct{ calls, seconds int }{{n, 1}, {1, n}} {
				c := &clock{time.Unix(1000, 0)}
				rate := float64(pace.calls*nodes) / float64(pace.seconds)
				l := throttle.New(throttle.Profile{"ListKeys": rate}, nodes, c.now)
				for round := range 20 {
					got := countAdmitted(t, func() *kmsapi.Error { return l.AdmitShare(me, op("ListKeys"), &kmsapi.ListKeysRequest{}) })
					if got != pace.calls {
						t.Errorf("rate %v, %d nodes, round %d: %d calls passed, want %d", rate, nodes, round, got, pace.calls)
						break
					}
					c.at = c.at.Add(time.Duration(pace.seconds) * time.Second)
				}
			}
		}
	}
}

// TestSharedQuotas checks which quota each operation and algorithm counts against.
func TestSharedQuotas(t *testing.T) {
	algorithm := func(s kmsapi.EncryptionAlgorithmSpec) *kmsapi.EncryptionAlgorithmSpec { return &s }
	rsa := algorithm(kmsapi.EncryptionAlgorithmSpecRsaesOaepSha256)
	for _, tc := range []struct {
		op   string
		in   kmsapi.Input
		want string
	}{
		{"Encrypt", &kmsapi.EncryptRequest{}, "symmetric "},
		{"Encrypt", &kmsapi.EncryptRequest{EncryptionAlgorithm: rsa}, "rsa "},
		{"Decrypt", &kmsapi.DecryptRequest{EncryptionAlgorithm: algorithm(kmsapi.EncryptionAlgorithmSpecSm2pke)}, "sm2 "},
		{"Decrypt", &kmsapi.DecryptRequest{EncryptionAlgorithm: algorithm(kmsapi.EncryptionAlgorithmSpecSymmetricDefault)}, "symmetric "},
		{"ReEncrypt", &kmsapi.ReEncryptRequest{}, "symmetric "},
		{"ReEncrypt", &kmsapi.ReEncryptRequest{SourceEncryptionAlgorithm: rsa}, "rsa symmetric"},
		{"Sign", &kmsapi.SignRequest{SigningAlgorithm: new(kmsapi.SigningAlgorithmSpecEcdsaSha256)}, "ecc "},
		{"Sign", &kmsapi.SignRequest{SigningAlgorithm: new(kmsapi.SigningAlgorithmSpecSm2dsa)}, "sm2 "},
		{"Verify", &kmsapi.VerifyRequest{SigningAlgorithm: new(kmsapi.SigningAlgorithmSpecRsassaPssSha256)}, "rsa "},
		{"Verify", &kmsapi.VerifyRequest{SigningAlgorithm: new(kmsapi.SigningAlgorithmSpecMlDsaShake256)}, "ml-dsa "},
		{"GenerateMac", &kmsapi.GenerateMacRequest{}, "symmetric "},
		{"GenerateRandom", &kmsapi.GenerateRandomRequest{}, "symmetric "},
		{"DeriveSharedSecret", &kmsapi.DeriveSharedSecretRequest{}, "ecc "},
		{"Encapsulate", &kmsapi.EncapsulateRequest{}, "ml-kem "},
		{"Decapsulate", &kmsapi.DecapsulateRequest{}, "ml-kem "},
		{"GenerateDataKeyPair", &kmsapi.GenerateDataKeyPairRequest{KeyPairSpec: new(kmsapi.DataKeyPairSpecRsa2048)}, "GenerateDataKeyPair/RSA_2048 "},
		{"GenerateDataKeyPair", &kmsapi.GenerateDataKeyPairRequest{KeyPairSpec: new(kmsapi.DataKeyPairSpecMlKem512)}, "GenerateDataKeyPair/ML_KEM "},
		{"GenerateDataKeyPairWithoutPlaintext", &kmsapi.GenerateDataKeyPairWithoutPlaintextRequest{KeyPairSpec: new(kmsapi.DataKeyPairSpecMlKem1024)}, "GenerateDataKeyPair/ML_KEM "},
		{"DescribeKey", &kmsapi.DescribeKeyRequest{}, "DescribeKey "},
	} {
		first, second := throttle.QuotasOf(op(tc.op), tc.in)
		if got := fmt.Sprintf("%s %s", first, second); got != tc.want {
			t.Errorf("%s: %q, want %q", tc.op, got, tc.want)
		}
	}
	// A request that needs two quotas takes a token from both or neither.
	frozen := time.Now()
	l := throttle.New(throttle.Profile{throttle.RSA: 1, throttle.Symmetric: 3}, 1, func() time.Time { return frozen })
	both := func() *kmsapi.Error {
		return l.Admit(me, op("ReEncrypt"), &kmsapi.ReEncryptRequest{SourceEncryptionAlgorithm: rsa})
	}
	one := func() *kmsapi.Error { return l.Admit(me, op("Encrypt"), &kmsapi.EncryptRequest{}) }
	if n := countAdmitted(t, both); n != 1 {
		t.Errorf("%d calls of both pools passed, want 1", n)
	}
	if n := countAdmitted(t, one); n != 2 {
		t.Errorf("%d calls of the other pool passed, want 2: refused ones take nothing", n)
	}
}

// TestEveryOperationHasAQuota checks that the AWS profile covers every operation in the API model.
func TestEveryOperationHasAQuota(t *testing.T) {
	p := throttle.AWS("us-east-1")
	for o := range kmsapi.Operations() {
		first, _ := throttle.QuotasOf(o, o.New())
		if rate := p[first]; rate == 0 && !strings.HasPrefix(string(first), "GenerateDataKeyPair/") {
			t.Errorf("%s has no quota %q", o.Name, first)
		}
	}
	if a, b, c := p[throttle.Symmetric], throttle.AWS("eu-central-1")[throttle.Symmetric], throttle.AWS("sa-east-1")[throttle.Symmetric]; a != 100_000 || b != 20_000 || c != 10_000 {
		t.Errorf("symmetric cryptography: %v, %v, %v", a, b, c)
	}
}

func TestEveryKeyPairSpecHasAQuota(t *testing.T) {
	p := throttle.AWS("us-east-1")
	for _, spec := range keyspec.All() {
		in := &kmsapi.GenerateDataKeyPairRequest{KeyPairSpec: new(kmsapi.DataKeyPairSpec(spec.Name))}
		quota, _ := throttle.QuotasOf(op("GenerateDataKeyPair"), in)
		if spec.Class == keyspec.Asymmetric && p[quota] == 0 {
			t.Errorf("%s has no quota %q", spec.Name, quota)
		}
	}
}

// TestManyAccounts checks that fabricated account IDs cannot grow memory without bound.
func TestManyAccounts(t *testing.T) {
	frozen := time.Unix(1, 0)
	l := throttle.New(throttle.AWS("us-east-1"), 1, func() time.Time { return frozen })
	for i := range 50_000 {
		if f := l.Admit(fmt.Sprint(i), op("CreateKey"), &kmsapi.CreateKeyRequest{}); f != nil {
			t.Fatal(f)
		}
	}
	if n := l.Buckets(); n > 16_384 {
		t.Errorf("%d buckets are kept", n)
	}
}

func TestFiles(t *testing.T) {
	for _, tc := range []struct{ text, wantErr string }{
		{"base: aws\nrates:\n  CreateKey: 0.5\n", ""},
		{"rates: {symmetric: 100, GenerateDataKeyPair/RSA_2048: 0}\n", ""},
		{"base: off\n", ""},
		{"base: ours\n", `"ours"`},
		{"rates: {CreateKeys: 1}\n", "CreateKeys"},
		{"rates: {CreateKey: -1}\n", "line 1"},
		{"rates: {CreateKey: .nan}\n", "CreateKey"},
		{"rates: {CreateKey: often}\n", "CreateKey"},
		{"rate: {}\n", "rate"},
		{"[]", "line 1"},
	} {
		p, err := throttle.Parse([]byte(tc.text), "eu-west-1")
		if tc.wantErr == "" && (err != nil || p == nil) || tc.wantErr != "" && (err == nil || !strings.Contains(err.Error(), tc.wantErr)) {
			t.Errorf("%q: %v, want %q", tc.text, err, tc.wantErr)
		}
	}
	p, err := throttle.Parse([]byte("base: aws\nrates:\n  CreateKey: 0.5\n"), "eu-west-1")
	if err != nil {
		t.Fatalf("Parse: %v", err)
	}
	if p["CreateKey"] != 0.5 {
		t.Errorf("rate of CreateKey = %v, want the file's 0.5", p["CreateKey"])
	}
	if p["ListKeys"] != 500 {
		t.Errorf("rate of ListKeys = %v, want the base profile's 500", p["ListKeys"])
	}
}

// TestSM2Quota checks that SM2 shares the ECC quota, as in AWS, unless the profile sets sm2, as
// profiles from the first release may.
func TestSM2Quota(t *testing.T) {
	sm2, ecc := &kmsapi.SignRequest{SigningAlgorithm: new(kmsapi.SigningAlgorithmSpecSm2dsa)}, &kmsapi.SignRequest{SigningAlgorithm: new(kmsapi.SigningAlgorithmSpecEcdsaSha256)}
	for text, want := range map[string]string{
		"base: off\nrates:\n  symmetric: 5000\n  sm2: 1\n  CreateKey: 200\n": "sm2 refused, ecc goes on",
		"rates: {ecc: 1}\n":         "sm2 refused, ecc refused",
		"rates: {ecc: 1, sm2: 5}\n": "sm2 goes on, ecc goes on",
	} {
		p, err := throttle.Parse([]byte(text), "eu-west-1")
		if err != nil {
			t.Errorf("%q: %v", text, err)
			continue
		}
		now := time.Now()
		l := throttle.New(p, 1, func() time.Time { return now })
		result := func(in *kmsapi.SignRequest) string {
			if l.Admit(me, op("Sign"), in) != nil {
				return "refused"
			}
			return "goes on"
		}
		_ = l.Admit(me, op("Sign"), sm2)
		if got := "sm2 " + result(sm2) + ", ecc " + result(ecc); got != want {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

func TestProfileMayListEveryQuota(t *testing.T) {
	text := []byte("rates:\n  sm2: 7\n")
	quotas := throttle.AWS("eu-west-1")
	for quota := range quotas {
		text = fmt.Appendf(text, "  %s: 7\n", quota)
	}
	p, err := throttle.Parse(text, "eu-west-1")
	if err != nil || len(p) != len(quotas)+1 {
		t.Errorf("got %d of %d rates: %v", len(p), len(quotas)+1, err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte("base: aws\nrates:\n  CreateKey: 0.5\n"))
	f.Add([]byte("rates: &a [*a]"))
	f.Fuzz(func(t *testing.T, text []byte) {
		p, err := throttle.Parse(text, "eu-west-1")
		if err != nil {
			return
		}
		l := throttle.New(p, 3, time.Now)
		l.Admit(me, op("CreateKey"), &kmsapi.CreateKeyRequest{})
		for q, rate := range p {
			if !(rate >= 0 && rate <= 1e6) {
				t.Errorf("Parse accepted the rate %v for %s, want 0 to 1e6", rate, q)
			}
		}
	})
}

func BenchmarkAdmitShare(b *testing.B) {
	l := throttle.New(throttle.AWS("us-east-1"), 3, time.Now)
	o, in := op("Encrypt"), &kmsapi.EncryptRequest{}
	for b.Loop() {
		l.AdmitShare(me, o, in)
	}
}

// TestNodesShareTheRate checks that a node's share follows the Region's node count.
func TestNodesShareTheRate(t *testing.T) {
	c := &clock{time.Unix(1000, 0)}
	l := throttle.New(throttle.Profile{"ListKeys": 30}, 3, c.now)
	list := func() *kmsapi.Error { return l.AdmitShare(me, op("ListKeys"), &kmsapi.ListKeysRequest{}) }
	for _, step := range []struct{ nodes, want int }{{3, 10}, {2, 15}, {5, 6}, {1, 30}} {
		l.SetNodes(step.nodes)
		c.at = c.at.Add(time.Minute)
		if got := countAdmitted(t, list); got != step.want {
			t.Errorf("%d nodes: admitted %d, want %d", step.nodes, got, step.want)
		}
	}
}

// TestCustomKeyStores checks that each store has its own quota, separate from the account's.
func TestCustomKeyStores(t *testing.T) {
	c := &clock{time.Unix(1000, 0)}
	l := throttle.New(throttle.Profile{throttle.CustomKeyStore: 6, throttle.Symmetric: 4}, 2, c.now)
	use := func(name string, in kmsapi.Input, stores ...string) func() *kmsapi.Error {
		return func() *kmsapi.Error { return l.AdmitShare(me, op(name), in, stores...) }
	}
	for _, step := range []struct {
		name string
		call func() *kmsapi.Error
		want int
	}{
		{"a node's share of the store's rate", use("Encrypt", &kmsapi.EncryptRequest{}, "cks-1"), 3},
		{"another store has its own; the other key counts for the account", use("ReEncrypt", &kmsapi.ReEncryptRequest{}, "cks-2"), 2},
		{"a call between both needs both", use("ReEncrypt", &kmsapi.ReEncryptRequest{}, "cks-2", "cks-1"), 0},
		{"the account's own is used up by the ReEncrypts", use("Encrypt", &kmsapi.EncryptRequest{}), 0},
		{"the store has one token left", use("Encrypt", &kmsapi.EncryptRequest{}, "cks-2"), 1},
	} {
		if got := countAdmitted(t, step.call); got != step.want {
			t.Errorf("%s: %d calls passed, want %d", step.name, got, step.want)
		}
	}
}
