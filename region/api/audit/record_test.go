package audit

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the golden records")

const (
	key1  = "arn:aws:kms:us-east-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab"
	other = "arn:aws:kms:us-east-1:444455556666:key/mrk-1234abcd12ab34cd56ef1234567890ab"
)

var alice = kmsapi.Principal{Account: "111122223333", ARN: "arn:aws:iam::111122223333:user/Alice", AccessKeyID: "AKIAEXAMPLE"}

func testConfig() Config {
	n := 0
	c := Config{Region: "us-east-1", Node: "us-east-1/2", Now: func() int64 { return 1_700_000_000_123 }}
	c.NewID = func() string {
		n++
		return fmt.Sprintf("event-%d", n)
	}
	c.Resolve = func(account, id string) string {
		if id == "alias/mine" && account == alice.Account {
			return key1
		}
		if strings.HasPrefix(id, "arn:aws:kms:us-east-1:") {
			return id
		}
		return ""
	}
	c.setDefaults()
	return c
}

func testRecorder() *recorder {
	c := testConfig()
	return newRecorder(&c)
}

func operation(name string) *kmsapi.Operation {
	op, ok := kmsapi.Lookup(name)
	if !ok {
		panic(name)
	}
	return op
}

func callOf(caller kmsapi.Identity) *kmsapi.Call {
	c := &kmsapi.Call{
		RequestID: "request-1", Caller: alice, SourceIP: "127.0.0.1",
		UserAgent: `aws-cli/2 "quoted" <é>`,
	}
	if caller != nil {
		c.Identity, c.Caller = caller, caller.Principal()
	}
	return c
}

func user() *identity.Caller {
	return &identity.Caller{AccessKeyID: "AKIAEXAMPLE", Attrs: policy.Principal{
		Kind: policy.User, ARN: alice.ARN, Account: alice.Account, UserName: "Alice", UserID: "AIDAALICE",
	}}
}

func session1() *identity.Caller {
	return &identity.Caller{
		AccessKeyID: "ASIAEXAMPLE", Temporary: true, SessionName: "s", SourceIdentity: "Alice",
		Attrs: policy.Principal{
			Kind: policy.RoleSession, ARN: "arn:aws:sts::111122223333:assumed-role/Admin/s", Account: alice.Account,
			Role: "arn:aws:iam::111122223333:role/ops/Admin", UserID: "AROAADMIN:s", TokenIssued: 1_700_000_000_000, MFA: new(true),
		},
	}
}

// requestParameters has the defaults that CloudTrail shows, and is null for a missing alias.
func TestRequestParameters(t *testing.T) {
	notFound := kmsapi.Errorf(kmsapi.NotFoundException, "not found")
	for _, c := range []struct {
		operation string
		input     kmsapi.Input
		apiErr    *kmsapi.Error
		want      string
	}{
		{"DescribeKey", &kmsapi.DescribeKeyRequest{KeyId: new("alias/missing")}, notFound, `null`},
		{"DescribeKey", &kmsapi.DescribeKeyRequest{KeyId: new("alias/mine")}, notFound, `{"keyId":"alias/mine"}`},
		{"DescribeKey", &kmsapi.DescribeKeyRequest{KeyId: new("alias/missing")}, kmsapi.Errorf(kmsapi.ThrottlingException, "slow"), `{"keyId":"alias/missing"}`},
		{"Verify", &kmsapi.VerifyRequest{KeyId: new("k")}, nil, `{"keyId":"k","messageType":"RAW"}`},
		{
			"CreateKey", &kmsapi.CreateKeyRequest{CustomerMasterKeySpec: new(kmsapi.CustomerMasterKeySpec("RSA_4096"))}, nil,
			`{"description":"","keyUsage":"ENCRYPT_DECRYPT","customerMasterKeySpec":"RSA_4096","keySpec":"RSA_4096",` +
				`"origin":"AWS_KMS","bypassPolicyLockoutSafetyCheck":false}`,
		},
		{
			"ReplicateKey", &kmsapi.ReplicateKeyRequest{KeyId: new("k")}, nil,
			`{"keyId":"k","bypassPolicyLockoutSafetyCheck":false,"description":""}`,
		},
	} {
		line := testRecorder().appendCall(nil, &Call{Operation: operation(c.operation), Call: callOf(user()), Input: c.input, Err: c.apiErr})
		if !strings.Contains(string(line), `"requestParameters":`+c.want+",") {
			t.Errorf("want requestParameters %s in %s", c.want, line)
		}
	}
}

// CloudTrail has no parameters for a request that was denied or whose key does not exist. They move
// to the field "meridian", where the filter for a key still finds them.
func TestParametersOfEarlyRejections(t *testing.T) {
	const missing = "0987dcba-09fe-87dc-65ba-ab0987654321"
	for _, c := range []struct {
		code, key string
		moved     bool
	}{
		{kmsapi.AccessDeniedException, key1, true},
		{kmsapi.NotFoundException, missing, true},
		{kmsapi.DisabledException, key1, false},
	} {
		line := testRecorder().appendCall(nil, &Call{
			Operation: operation("DescribeKey"), Call: callOf(user()),
			Input: &kmsapi.DescribeKeyRequest{KeyId: &c.key}, Err: &kmsapi.Error{Code: c.code},
		})
		var got struct {
			RequestParameters map[string]string
			Meridian          struct{ RequestParameters map[string]string }
		}
		if err := json.Unmarshal(line, &got); err != nil {
			t.Fatal(err)
		}
		with, without := got.RequestParameters, got.Meridian.RequestParameters
		if c.moved {
			with, without = without, with
		}
		if with["keyId"] != c.key || without != nil {
			t.Errorf("%s: the parameters are in the wrong field: %s", c.code, line)
		}
		r, err := Parse(string(line))
		if err != nil || !r.Concerns(c.key) || r.Event.Parameters.KeyID != c.key {
			t.Errorf("%s: the record is not about its key: %+v, %v", c.code, r, err)
		}
	}
}

// TestRecords compares complete audit records with a golden file.
func TestRecords(t *testing.T) {
	const at = 1_605_662_958_500 // 2020-11-18T01:29:18.5Z
	calls := []struct {
		name string
		call Call
	}{
		{"a user encrypts", Call{
			Operation: operation("Encrypt"), Call: callOf(user()), At: at,
			Input:  &kmsapi.EncryptRequest{KeyId: new("alias/mine"), Plaintext: []byte("secret"), EncryptionContext: map[string]string{"b": "2", "a": "<1>"}},
			Output: &kmsapi.EncryptResponse{KeyId: new(key1), CiphertextBlob: []byte("blob")},
		}},
		{"a session of a role decrypts, as another node answers", Call{
			Operation: operation("Decrypt"), Call: callOf(session1()), At: at,
			Input:  &kmsapi.DecryptRequest{CiphertextBlob: []byte("blob")},
			Output: json.RawMessage(`{"KeyId":"` + key1 + `","Plaintext":"c2VjcmV0","KeyMaterialId":"m1"}`),
		}},
		{"a key is made", Call{
			Operation: operation("CreateKey"), Call: callOf(nil), At: at,
			Input: &kmsapi.CreateKeyRequest{Description: new(""), Tags: []kmsapi.Tag{{TagKey: new("k"), TagValue: new("v")}}, MultiRegion: new(false)},
			Output: &kmsapi.CreateKeyResponse{KeyMetadata: &kmsapi.KeyMetadata{
				AWSAccountId: new(alice.Account), Arn: new(key1), CreationDate: new(kmsapi.Timestamp(at)), Enabled: new(true),
				EncryptionAlgorithms: []kmsapi.EncryptionAlgorithmSpec{kmsapi.EncryptionAlgorithmSpecSymmetricDefault},
			}},
		}},
		{"an operation that answers nothing names its key", Call{
			Operation: operation("EnableKey"), Call: callOf(user()), At: at, Input: &kmsapi.EnableKeyRequest{KeyId: new(key1)},
		}},
		{"a refusal", Call{
			Operation: operation("DisableKey"), Call: callOf(user()), At: at, Input: &kmsapi.DisableKeyRequest{KeyId: new("nothing")},
			Err: kmsapi.Errorf(kmsapi.NotFoundException, "Invalid keyId 'nothing'"),
		}},
		{"a request that cannot be read", Call{
			Operation: operation("DisableKey"), Call: callOf(user()), At: at, Err: kmsapi.Errorf(kmsapi.SerializationException, "no JSON"),
		}},
		{"a key of another account is told in both", Call{
			Operation: operation("Encrypt"), Call: callOf(user()), At: at,
			Input:  &kmsapi.EncryptRequest{KeyId: new(other), Plaintext: []byte("secret")},
			Output: &kmsapi.EncryptResponse{KeyId: new(other)},
		}},
		{"a denial is told to the caller's account alone", Call{
			Operation: operation("Encrypt"), Call: callOf(user()), At: at,
			Input: &kmsapi.EncryptRequest{KeyId: new(other), Plaintext: []byte("secret")},
			Err:   kmsapi.Errorf(kmsapi.AccessDeniedException, "no"),
		}},
		{"re-encryption names both keys", Call{
			Operation: operation("ReEncrypt"), Call: callOf(user()), At: at,
			Input:  &kmsapi.ReEncryptRequest{CiphertextBlob: []byte("blob"), DestinationKeyId: new("x")},
			Output: &kmsapi.ReEncryptResponse{SourceKeyId: new(key1), KeyId: new(other)},
		}},
	}
	var got bytes.Buffer
	for _, c := range calls {
		fmt.Fprintf(&got, "# %s\n", c.name)
		for line := range bytes.Lines(testRecorder().appendCall(nil, &c.call)) {
			if err := json.Indent(&got, line, "", "  "); err != nil {
				t.Fatalf("%s: %v in %s", c.name, err, line)
			}
		}
	}
	const golden = "testdata/records.txt"
	if *rewrite {
		if err := os.WriteFile(golden, got.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got.Bytes(), want) {
		t.Errorf("the records are not those of %s; they are now\n%s", golden, &got)
	}
}

// TestLongTextsAreBounded checks that oversized client input cannot push a record over maxLine.
func TestLongTextsAreBounded(t *testing.T) {
	long := strings.Repeat("\x01", 1<<20)
	call := callOf(user())
	call.UserAgent = long
	c := Call{
		Operation: operation("PutKeyPolicy"), Call: call, Input: &kmsapi.PutKeyPolicyRequest{Policy: &long},
		Err: kmsapi.Errorf(kmsapi.ValidationException, "%s", long),
	}
	if b := testRecorder().appendCall(nil, &c); len(b) > maxLine || !json.Valid(b) {
		t.Errorf("a record of %d bytes, JSON: %v", len(b), json.Valid(b))
	}
}

// BenchmarkRecordEncrypt measures the writer goroutine's cost of encoding one Encrypt record.
func BenchmarkRecordEncrypt(b *testing.B) {
	r, c := testRecorder(), encryptCall()
	r.config.NewID = func() string { return "1234abcd-12ab-34cd-56ef-1234567890ab" }
	var line []byte
	b.ReportAllocs()
	for b.Loop() {
		line = r.appendCall(line[:0], &c)
	}
	b.SetBytes(int64(len(line)))
}

// BenchmarkNote measures the cost of audit logging on the request path.
func BenchmarkNote(b *testing.B) {
	config := testConfig()
	config.Dir = b.TempDir()
	config.NewID = func() string { return "1234abcd-12ab-34cd-56ef-1234567890ab" }
	l, err := Open(config)
	if err != nil {
		b.Fatal(err)
	}
	defer l.Close()
	c := encryptCall()
	for b.Loop() {
		l.Record(c)
	}
}

func encryptCall() Call {
	return Call{
		Operation: operation("Encrypt"), Call: callOf(user()), At: 1_605_662_958_500,
		Input:  &kmsapi.EncryptRequest{KeyId: new(key1), Plaintext: []byte("secret"), EncryptionContext: map[string]string{"a": "1"}},
		Output: &kmsapi.EncryptResponse{KeyId: new(key1), CiphertextBlob: []byte("blob")},
	}
}

func TestFailedWithAcceptsBothSpellings(t *testing.T) {
	for _, recorded := range []string{"AccessDenied", "AccessDeniedException"} { // the latter from earlier releases
		r, err := Parse(`{"errorCode":"` + recorded + `"}`)
		if err != nil {
			t.Fatal(err)
		}
		if !r.FailedWith("AccessDenied") || !r.FailedWith("AccessDeniedException") || r.FailedWith("Access") {
			t.Errorf("a record with %s does not match exactly its two spellings", recorded)
		}
	}
	if new(Record).FailedWith("Exception") {
		t.Error("a successful request matches an error code")
	}
}

// TestAdditionalEventData checks the values that come from an operation's report.
func TestAdditionalEventData(t *testing.T) {
	hsm := &kmsapi.UsedStore{ID: "cks-1", Name: "orders", Cluster: "cluster-1", BackingKey: "7"}
	xks := &kmsapi.UsedStore{ID: "cks-2", Name: "orders", BackingKey: "x"}
	pcrs := map[uint64][]byte{0: {0}, 4: {4}, 5: {5}}
	for _, c := range []struct {
		operation string
		used      kmsapi.Used
		code      string
		want      string
	}{
		{"CreateKey", kmsapi.Used{Store: hsm}, "", `{"backingKey":"{\"backingKeyId\":\"7\"}"}`},
		{"CreateKey", kmsapi.Used{Store: xks}, "", ``},
		{"DeleteCustomKeyStore", kmsapi.Used{Store: hsm}, "", `{"customKeyStoreName":"orders","clusterId":"cluster-1"}`},
		{"DeleteCustomKeyStore", kmsapi.Used{Store: hsm}, kmsapi.AccessDeniedException, ``},
		{"Decrypt", kmsapi.Used{Store: xks}, "KMSInvalidStateException", `{"customKeyStoreId":"cks-2","xksKeyId":"x"}`},
		{"Decrypt", kmsapi.Used{Key: kmsapi.UsedKey{MaterialID: [32]byte{1}}}, "InvalidCiphertextException", ``},
		{
			"Decrypt",
			kmsapi.Used{Recipient: &kmsapi.UsedRecipient{PCRs: pcrs}},
			"",
			`{"recipient":{"attestationDocumentEnclaveImageDigest":"AA==","attestationDocumentEnclavePCR4":"BA=="}}`,
		},
		{
			"Decrypt",
			kmsapi.Used{Recipient: &kmsapi.UsedRecipient{ModuleID: "i", NitroTPM: true, PCRs: pcrs}},
			"",
			`{"recipient":{"attestationDocumentModuleId":"i","attestationDocumentNitroTPMPCR4":"BA=="}}`,
		},
	} {
		call := Call{Operation: operation(c.operation), Call: callOf(user())}
		call.Call.Used = c.used
		if c.code != "" {
			call.Err = &kmsapi.Error{Code: c.code}
		}
		if got := testRecorder().additionalOf(&call); string(got) != c.want {
			t.Errorf("%s %s: got %s, want %s", c.operation, c.code, got, c.want)
		}
	}
}

func TestSubjectPrefersTheKeyToItsAlias(t *testing.T) {
	const alias = "arn:aws:kms:us-east-1:111122223333:alias/mine"
	for resources, want := range map[string]string{
		`{"ARN":"` + alias + `"},{"ARN":"` + key1 + `"}`: key1,
		`{"ARN":"` + alias + `"}`:                        alias,
		``:                                               "",
	} {
		r, err := Parse(`{"resources":[` + resources + `]}`)
		if err != nil || r.Subject() != want {
			t.Errorf("%s: got %+v, %v, want %q", resources, r, err, want)
		}
	}
}
