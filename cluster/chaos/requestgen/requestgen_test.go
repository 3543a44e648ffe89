package requestgen

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// These tests examine the requests alone. TestEveryOperationSucceeds in package chaos sends them to a real server.

const (
	owner, otherAccount = "111111111111", "222222222222"
	east, west          = "us-east-1", "eu-west-1"
)

// A stub notes requests, and responds to each with the same output.
type stub struct {
	Generator
	output   object
	requests []Request
}

func newStub(t *testing.T) *stub {
	private, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	public, err := x509.MarshalPKIXPublicKey(&private.PublicKey)
	if err != nil {
		t.Fatal(err)
	}
	s := &stub{output: object{
		"KeyMetadata":       object{"KeyId": "key"},
		"PublicKey":         base64.StdEncoding.EncodeToString(public),
		"ParametersValidTo": 1e6 + day.Seconds(),
	}}
	s.Accounts = [2]string{owner, otherAccount}
	s.Send = func(_ context.Context, r Request) Response {
		s.requests = append(s.requests, r)
		return Response{OK: true, Output: s.output}
	}
	return s
}

// sent returns the requests since the last call, one per line, without the key material's random padding.
func (s *stub) sent() string {
	var lines strings.Builder
	for _, r := range s.requests {
		delete(r.Input, "EncryptedKeyMaterial")
		input, _ := json.Marshal(r.Input) // it holds only strings, numbers and lists
		fmt.Fprintf(&lines, "%s %s %s %s\n", r.Operation, r.Account, r.Region, input)
	}
	s.requests = nil
	return lines.String()
}

// sample returns the requests of many steps of every operation.
func (s *stub) sample(ctx context.Context) string {
	for seed := range uint64(60) {
		step := Step{Region: east, Other: west, Alias: "alias/a", Text: "text", Seed: seed}
		k := s.Create(ctx, Spec{Account: owner, Kind: Imported, MultiRegion: true}, step, east, west)
		for op := range kmsapi.Operations() {
			step.Operation = op.Name
			step.Seed += 1000
			if op.Name == "RetireGrant" && !s.Unusual { // otherwise the step would create a grant
				k.saveOutputs(Response{Output: object{"GrantId": "g"}})
			}
			s.Do(ctx, k, step)
		}
	}
	return s.sent()
}

func TestOnlyUnusualAddsMistakes(t *testing.T) {
	s := newStub(t)
	usual := s.sample(t.Context())
	s.Unusual = true
	unusual := s.sample(t.Context())
	if again := s.sample(t.Context()); again != unusual {
		t.Error("the same steps gave other requests")
	}
	for _, pattern := range []string{
		`DisableKey 222222222222`,
		`us-east-1 {"KeyId":"arn:aws:kms:eu-west-1:111111111111:key/key"`,
		`Encrypt .*"KeyId":"alias/a"`,
		`DescribeKey .*"KeyId":"arn:aws:kms:us-east-1:111111111111:alias/a"`,
		`"DryRun":true`,
		`"EncryptionContext"`,
		`Decrypt .*"CiphertextBlob":"a{64}".*"KeyId"`,
		`RevokeGrant .*"GrantId":"a{64}"`,
		`RetireGrant .*{"GrantToken"`,
		`ListGrants .*"GrantId"`,
		`ListGrants .*"GranteePrincipal"`,
		`ListRetirableGrants 111111111111`,
		`CreateGrant .*"GranteePrincipal":"222222222222"`,
		`CreateGrant .*"Name"`,
		`"IncludeKeyMaterial"`,
		`"PendingWindowInDays":30`,
		`UpdateKeyDescription .*"Description":""`,
		`CreateKey .*"Policy".*"Tags"`,
		`ReplicateKey .*"Policy".*"Tags"`,
		`PutKeyPolicy .*Condition`,
		`DeleteAlias .*"TargetKeyId"`,
		`DeleteImportedKeyMaterial .*"KeyMaterialId"`,
		`"ImportType":"NEW_KEY_MATERIAL"`,
		`"ValidTo":1000003\b`, // three seconds after the Region's time
	} {
		re := regexp.MustCompile(pattern)
		if re.MatchString(usual) || !re.MatchString(unusual) {
			t.Errorf("%s: usual %q, unusual %q; want only the latter", pattern, re.FindString(usual), re.FindString(unusual))
		}
	}
	for _, pattern := range []string{
		`CreateKey .*"Origin":"EXTERNAL"`,
		`"Limit":1\b`,
		`PutKeyPolicy .*Deny`,
		`CreateGrant .*"RetiringPrincipal":"[^"]*222222222222:root`,
		`RetireGrant 222222222222 .*"KeyId":"arn:`,
	} {
		if !regexp.MustCompile(pattern).MatchString(usual) {
			t.Errorf("no usual request matches %s", pattern)
		}
	}
	s.Unpaged = true
	if strings.Contains(s.sample(t.Context()), `"Limit"`) {
		t.Error("a request has a page size despite Unpaged")
	}
}

func TestLaterStepsUseResponses(t *testing.T) {
	s := newStub(t)
	s.Unpaged = true
	k := s.Create(t.Context(), Spec{Account: owner, MultiRegion: true}, Step{Region: east}, east, west)
	want := func(pattern string) {
		t.Helper()
		if got := s.sent(); !regexp.MustCompile(`^` + pattern + `\n$`).MatchString(got) {
			t.Errorf("got the requests\n%swant %s", got, pattern)
		}
	}
	do := func(step Step, output object, pattern string) {
		t.Helper()
		step.Region = east
		s.output = output
		s.Do(t.Context(), k, step)
		want(pattern)
	}
	want(`CreateKey .*{"MultiRegion":true}\nReplicateKey .*"ReplicaRegion":"eu-west-1"}`)

	do(Step{Operation: "Decrypt"}, object{"CiphertextBlob": "first"}, `Encrypt .*`)
	do(Step{Operation: "GenerateDataKeyPair"}, object{"PrivateKeyCiphertextBlob": "second"}, `GenerateDataKeyPair .*`)
	byAlias := Step{Operation: "Encrypt", Alias: "alias/a", ByAlias: true}
	do(byAlias, object{"CiphertextBlob": "of another key"}, `Encrypt .*"KeyId":"alias/a".*`)
	do(Step{Operation: "Decrypt"}, nil, `Decrypt .*{"CiphertextBlob":"second"}`)
	do(Step{Operation: "Decrypt", Pick: 1}, nil, `Decrypt .*{"CiphertextBlob":"first"}`)
	for range maxSaved {
		do(Step{Operation: "Encrypt", CrossAccount: true}, object{"CiphertextBlob": "c"}, `Encrypt 222222222222 .*:key/key".*`)
	}
	if n := k.Ciphertexts(); n != maxSaved {
		t.Errorf("%d ciphertexts are saved, want %d", n, maxSaved)
	}

	do(Step{Operation: "RevokeGrant"}, object{"GrantId": "g"}, `CreateGrant .*`)
	for seed := uint64(0); k.value("GrantId", 0) != ""; seed++ {
		if seed == 20 {
			t.Fatal("a revoked grant is never forgotten")
		}
		do(Step{Operation: "RevokeGrant", Seed: seed}, nil, `RevokeGrant .*"GrantId":"g".*`)
	}
	do(Step{Operation: "ListKeys"}, object{"NextMarker": "m"}, `ListKeys .*{}(\nListKeys .*{"Marker":"m"}){4}`)

	describes := func(id, primary string) object {
		configuration := object{"PrimaryKey": object{"Region": primary}}
		return object{"KeyMetadata": object{"KeyId": id, "MultiRegionConfiguration": configuration}}
	}
	primaries := []string{k.Primary()}
	do(Step{Operation: "UpdatePrimaryRegion", Other: west}, nil, `UpdatePrimaryRegion .*`)
	do(Step{Operation: "DescribeKey"}, describes("another", east), `DescribeKey .*`)
	primaries = append(primaries, k.Primary())
	do(Step{Operation: "DescribeKey"}, describes(k.ID, east), `DescribeKey .*`)
	primaries = append(primaries, k.Primary())
	if !slices.Equal(primaries, []string{east, west, east}) {
		t.Errorf("the primary was known to be in %v", primaries)
	}
}

func TestImportParametersAreReusedUntilTheyExpire(t *testing.T) {
	s := newStub(t)
	k := s.Create(t.Context(), Spec{Account: owner, Kind: Imported}, Step{Region: east})
	send := s.Send
	s.Send = func(ctx context.Context, r Request) Response {
		if response := send(ctx, r); r.Operation != "ImportKeyMaterial" {
			return response
		}
		return Response{Code: kmsapi.ExpiredImportTokenException}
	}
	for _, region := range []string{east, east, west} {
		s.Do(t.Context(), k, Step{Operation: "ImportKeyMaterial", Region: region})
	}
	got := strings.Join(regexp.MustCompile(`(?m)^(Create|Get|Import)`).FindAllString(s.sent(), -1), " ")
	if want := "Create Get Import Import Get Import Get Import"; got != want {
		t.Errorf("got the requests %s, want %s", got, want)
	}
}

func TestListsChangeBetweenPages(t *testing.T) {
	s := newStub(t)
	s.ChangeLists = true
	k := s.Create(t.Context(), Spec{Account: owner}, Step{Region: east})
	s.sent()
	s.Send = func(_ context.Context, r Request) Response {
		s.requests = append(s.requests, r)
		if r.Operation == "ListAliases" && r.Input["Marker"] == nil {
			return Response{OK: true, Output: object{"NextMarker": "m"}}
		}
		return Response{OK: true}
	}
	s.Do(t.Context(), k, Step{Operation: "ListAliases", Region: east, Alias: "alias/a"})
	const want = `^ListAliases .*"Limit":[12]}\n(Create|Delete)Alias .*alias/a.*\nListAliases .*"Marker":"m"}\n$`
	if got := s.sent(); !regexp.MustCompile(want).MatchString(got) {
		t.Errorf("got the requests\n%swant %s", got, want)
	}
}

func TestByARN(t *testing.T) {
	s := newStub(t)
	s.ByARN = 1
	s.output["CiphertextBlob"] = "blob"
	key := s.Create(t.Context(), Spec{Account: owner, MultiRegion: true}, Step{Region: east}, west)
	s.Do(t.Context(), key, Step{Operation: "DisableKey", Region: east})
	saved := key.Ciphertexts()
	s.Do(t.Context(), key, Step{Operation: "Encrypt", Region: east, Alias: "alias/a", ByAlias: true})

	for i, resource := range []string{"key/key", "key/key", "alias/a"} {
		r := s.requests[i+1] // after CreateKey
		if want := "arn:aws:kms:" + east + ":" + owner + ":" + resource; r.Input["KeyId"] != want {
			t.Errorf("%s names %v, want %s", r.Operation, r.Input["KeyId"], want)
		}
	}
	if got := key.Ciphertexts(); got != saved {
		t.Errorf("the key has %d ciphertexts, want %d, because the alias may name another key", got, saved)
	}
}

func TestRequestPrefersGrantOfItsRegion(t *testing.T) {
	var named any
	g := Generator{Send: func(_ context.Context, r Request) Response {
		named = r.Input["GrantId"]
		return Response{OK: r.Operation == "CreateGrant", Output: object{"GrantId": "of " + r.Region}}
	}}
	key := &Key{ID: "mrk-1"}
	for _, region := range []string{"a", "b"} {
		g.Do(t.Context(), key, Step{Operation: "CreateGrant", Region: region})
	}
	for region, want := range map[string]string{"a": "of a", "b": "of b", "c": "of b"} {
		g.Do(t.Context(), key, Step{Operation: "RevokeGrant", Region: region})
		if named != want {
			t.Errorf("RevokeGrant in %s names the grant %q, want %q", region, named, want)
		}
	}
}

func TestListAliasesNamesKeyOnRequest(t *testing.T) {
	const steps = 20
	countNamed := func(variant Variant) (named int) {
		g := Generator{Send: func(_ context.Context, r Request) Response {
			if r.Input["KeyId"] != nil {
				named++
			}
			return Response{}
		}}
		for seed := range uint64(steps) {
			g.Do(t.Context(), &Key{ID: "k"}, Step{Operation: "ListAliases", Seed: seed, Variant: variant})
		}
		return named
	}
	if n := countNamed(OneKey); n != steps {
		t.Errorf("with OneKey, %d of %d requests name the key, want all", n, steps)
	}
	if n := countNamed(0); n == 0 || n == steps {
		t.Errorf("without a variant, %d of %d requests name the key, want some", n, steps)
	}
}

func TestPrerequisiteIsNeededOnce(t *testing.T) {
	s := newStub(t)
	k := s.Create(t.Context(), Spec{Account: owner}, Step{Region: east})
	if got := k.Prerequisite("Decrypt"); got != "Encrypt" {
		t.Errorf("Decrypt of a new key needs %q, want Encrypt", got)
	}
	s.output = object{"CiphertextBlob": "eA=="}
	s.Do(t.Context(), k, Step{Operation: "Encrypt", Region: east})
	if got := k.Prerequisite("Decrypt"); got != "" {
		t.Errorf("Decrypt after Encrypt needs %q, want nothing", got)
	}
}
