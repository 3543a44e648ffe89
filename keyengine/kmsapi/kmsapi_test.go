package kmsapi

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/meridian-kms/meridian/keyengine/canonical"
)

// Each test case is an operation and a request body. The expected output is the re-encoded request
// or the API error.
func TestRequests(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			op, ok := Lookup(d.Cmd)
			if !ok {
				d.Fatalf(t, "unknown operation %s", d.Cmd)
			}
			in := op.New()
			if err := in.UnmarshalJSON([]byte(d.Input)); err != nil {
				return err.Error() + "\n"
			}
			if err := Validate(in); err != nil {
				return err.Error() + "\n"
			}
			out, err := json.Marshal(in)
			if err != nil {
				d.Fatalf(t, "%v", err)
			}
			return string(out) + "\n"
		})
	})
}

func TestOperations(t *testing.T) {
	kinds := map[Kind]int{}
	paged := 0
	var names []string
	for op := range Operations() {
		names = append(names, op.Name)
		kinds[op.Kind]++
		if op.ItemsField != "" {
			paged++
		}
		if found, ok := Lookup(op.Name); !ok || found != op {
			t.Errorf("%s is not found by its name", op.Name)
		}
		if op.ReadOnly() == op.Mutating() {
			t.Errorf("%s: ReadOnly and Mutating return the same value", op.Name)
		}
	}
	if len(names) != 56 || !slices.IsSorted(names) || paged != 8 {
		t.Errorf("got %d operations, %d with pages, sorted %v", len(names), paged, slices.IsSorted(names))
	}
	if kinds[Metadata] != 14 || kinds[DataPlane] != 15 || kinds[Mutation] != 27 {
		t.Errorf("kinds are %v", kinds)
	}
	for _, name := range []string{"", "createKey", "CreateKe", "CreateKeyy", "ZZZ"} {
		if _, ok := Lookup(name); ok {
			t.Errorf("%q is an operation", name)
		}
	}
}

func TestError(t *testing.T) {
	for _, tt := range []struct {
		err       *Error
		status    int
		retryable bool
		text      string
	}{
		{Errorf(NotFoundException, "Key '%s' does not exist", "k"), 400, false, "NotFoundException: Key 'k' does not exist"},
		{Errorf(AccessDeniedException, "no"), 400, false, "AccessDeniedException: no"},
		{Errorf(KMSInternalException, ""), 500, true, "KMSInternalException"},
		{Errorf(KeyUnavailableException, ""), 500, true, "KeyUnavailableException"},
		{Errorf(DependencyTimeoutException, ""), 503, true, "DependencyTimeoutException"},
		{&Error{Code: "Odd", Status: 413}, 413, false, "Odd"},
	} {
		if got := tt.err.StatusCode(); got != tt.status {
			t.Errorf("%v: status %d, want %d", tt.err, got, tt.status)
		}
		if got := tt.err.Retryable(); got != tt.retryable {
			t.Errorf("%v: retryable is %v", tt.err, got)
		}
		if got := tt.err.Error(); got != tt.text {
			t.Errorf("text is %q, want %q", got, tt.text)
		}
	}
}

func TestTimestamp(t *testing.T) {
	for _, tt := range []struct {
		at   Timestamp
		json string
	}{
		{1607472987918, "1607472987.918"},
		{1607472987900, "1607472987.9"},
		{1607472987010, "1607472987.01"},
		{1607472987000, "1607472987"},
		{1, "0.001"},
		{0, "0"},
		{-1500, "-1.5"},
		{maxSeconds * 1000, "253402300799"},
	} {
		out, err := json.Marshal(tt.at)
		if err != nil || string(out) != tt.json {
			t.Errorf("%d: got %s, %v, want %s", tt.at, out, err, tt.json)
		}
		var back Timestamp
		if err := json.Unmarshal([]byte(tt.json), &back); err != nil || back != tt.at {
			t.Errorf("%s: got %d, %v, want %d", tt.json, back, err, tt.at)
		}
	}
	for in, want := range map[string]Timestamp{"1.607472987918E9": 1607472987918, "1.0004": 1000, "1.0005001": 1001} {
		var got Timestamp
		if err := json.Unmarshal([]byte(in), &got); err != nil || got != want {
			t.Errorf("%s: got %d, %v, want %d", in, got, err, want)
		}
	}
	for _, in := range []string{`"2020-01-01"`, `1e300`, `-1e12`, `[]`, `true`} {
		var got Timestamp
		if err := json.Unmarshal([]byte(in), &got); err == nil {
			t.Errorf("%s: got %d, want an error", in, got)
		}
	}
}

// Responses are stored as canonical CBOR for idempotent retries, so they must survive a round trip
// through it.
func TestResponseCanonicalRoundTrip(t *testing.T) {
	response := &CreateKeyResponse{KeyMetadata: &KeyMetadata{
		KeyId: new("k"), CreationDate: new(Timestamp(1607472987918)), Enabled: new(false), KeySpec: new(KeySpecRsa2048),
		SigningAlgorithms:        []SigningAlgorithmSpec{SigningAlgorithmSpecSm2dsa},
		MultiRegionConfiguration: &MultiRegionConfiguration{ReplicaKeys: []MultiRegionKey{}},
	}}
	want, err := json.Marshal(response)
	if err != nil {
		t.Fatal(err)
	}
	var back CreateKeyResponse
	if err := canonical.Unmarshal(canonical.Marshal(response), &back); err != nil {
		t.Fatal(err)
	}
	if got, err := json.Marshal(back); err != nil || string(got) != string(want) {
		t.Errorf("got %s, %v\nwant %s", got, err, want)
	}
}

func TestMember(t *testing.T) {
	in := &ImportKeyMaterialRequest{KeyId: new("k"), ValidTo: new(Timestamp(1607472987918))}
	if id := Member[*string](in, "KeyId"); id != in.KeyId {
		t.Errorf("KeyId is %v", id)
	}
	if tokens := Member[[]string](&EncryptRequest{GrantTokens: []string{"t"}}, "GrantTokens"); len(tokens) != 1 {
		t.Errorf("GrantTokens are %q", tokens)
	}
	if id := Member[*string](&EncryptResponse{KeyId: new("k")}, "KeyId"); id == nil || *id != "k" {
		t.Errorf("KeyId of a response is %v", id)
	}
	for _, of := range []any{nil, (*EncryptRequest)(nil), json.RawMessage(`{}`), new(int), &ListKeysRequest{}, &EncryptRequest{}} {
		if id := Member[*string](of, "KeyId"); id != nil {
			t.Errorf("%T has a KeyId", of)
		}
	}
	for name, want := range map[string]string{"KeyId": "k true", "ValidTo": "2020-12-09T00:16:27Z true", "ImportType": " true", "Policy": " false", "ImportToken": " false"} {
		if text, ok := Text(in, name); fmt.Sprint(text, " ", ok) != want {
			t.Errorf("%s is %q, %t", name, text, ok)
		}
	}
}

// Member must find GrantTokens in every request type that has the field.
func TestMemberOfEveryOperation(t *testing.T) {
	n := 0
	for op := range Operations() {
		if op.New().UnmarshalJSON([]byte(`{"GrantTokens":7}`)) == nil {
			continue // the request has no GrantTokens field
		}
		n++
		in := op.New()
		if err := in.UnmarshalJSON([]byte(`{"GrantTokens":["a","b"]}`)); err != nil {
			t.Fatal(err)
		}
		if got := Member[[]string](in, "GrantTokens"); len(got) != 2 {
			t.Errorf("%s: tokens %q", op.Name, got)
		}
	}
	if n != 17 {
		t.Errorf("%d operations take tokens, the service model has 17", n)
	}
}

// Every string that the allPlain fast path accepts must also match the regular expression.
func TestPlainBytesMatch(t *testing.T) {
	rules := withPlainBytes(constraints)
	for shape, c := range rules {
		texts := []string{"", "a", "1", "aa", "11", "é", "a\n", "\xff"}
		for b := range 128 {
			texts = append(texts, string(rune(b)), string([]rune{'a', rune(b), '1'}))
		}
		for _, s := range texts {
			if c.allPlain(s) && !c.pattern.MatchString(s) {
				t.Errorf("%s: fast path accepts %q, but the pattern does not", shape, s)
			}
		}
	}
	if id := rules["KeyIdType"]; !id.allPlain("alias/orders") {
		t.Error("key IDs do not use the fast path")
	}
}
