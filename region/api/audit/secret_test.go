package audit

import (
	"encoding/base64"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// canary is the value of every secret field in these tests.
const canary = "PLANTED-SECRET"

// shown is the value of every string field that may be recorded.
const shown = "shown"

// withheldFields returns the non-blob fields that are deliberately omitted from audit records.
func withheldFields() []string {
	return []string{
		"AccessKeyId", "AttestationDocument", "GrantToken", "GrantTokens", "KeyEncryptionAlgorithm", "KeyOrigin", "KeyStorePassword", "RawSecretAccessKey", "Recipient",
		"TrustAnchorCertificate", "XksProxyAuthenticationCredential", "XksProxyVpcEndpointServiceOwner",
	}
}

// fill sets every field of v, using the canary for blobs and for strings that must not be recorded.
func fill(v reflect.Value, recorded map[string]bool, secret bool) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), recorded, secret)
	case reflect.Struct:
		for i := range v.NumField() {
			fill(v.Field(i), recorded, secret || !recorded[v.Type().Field(i).Name])
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes([]byte(canary))
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), recorded, secret)
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("k"), reflect.ValueOf(shown))
	case reflect.String:
		v.SetString(shown)
		if secret {
			v.SetString(canary)
		}
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int32, reflect.Int64:
		v.SetInt(1_600_000_000)
	}
}

// TestNoSecretIsRecorded checks every operation with all fields set: served locally, served by
// another node, and rejected with an error that quotes a secret.
func TestNoSecretIsRecorded(t *testing.T) {
	r := testRecorder()
	for op := range kmsapi.Operations() {
		in, out := op.New(), op.ReadOutput([]byte("{}"))
		fill(reflect.ValueOf(in).Elem(), r.fields.recorded, false)
		body, err := json.Marshal(in)
		if err != nil {
			t.Fatal(err)
		}
		call := &kmsapi.Call{Caller: alice, RequestID: "r", Raw: kmsapi.Raw{Body: body, Header: map[string][]string{"Authorization": {canary}}}}
		calls := map[string]Call{
			"answered":   {Operation: op, Call: call, Input: in},
			"refused":    {Operation: op, Call: call, Input: in, Err: kmsapi.Errorf(kmsapi.ValidationException, "not good")},
			"unreadable": {Operation: op, Call: call, Err: kmsapi.Errorf(kmsapi.SerializationException, "no JSON")},
		}
		if slices.Contains(slices.Collect(maps.Keys(jsonOf(t, in))), "GrantTokens") {
			calls["refused for a token"] = Call{Operation: op, Call: call, Input: in, Err: kmsapi.Errorf(kmsapi.InvalidGrantTokenException, "%s is no token", canary)}
		}
		if out != nil {
			fill(reflect.ValueOf(out).Elem(), r.fields.recorded, false)
			raw, err := json.Marshal(out)
			if err != nil {
				t.Fatal(err)
			}
			c := calls["answered"]
			c.Output = out
			calls["answered"] = c
			c.Output = json.RawMessage(raw)
			calls["answered elsewhere"] = c
		}
		for how, c := range calls {
			line := string(r.appendCall(nil, &c))
			if strings.Contains(line, canary) || strings.Contains(line, base64.StdEncoding.EncodeToString([]byte(canary))) {
				t.Errorf("%s, %s: a secret is recorded: %s", op.Name, how, line)
			}
			if !json.Valid([]byte(line)) {
				t.Errorf("%s, %s: no JSON: %s", op.Name, how, line)
			}
			hasParameters := c.Input != nil && op.Name != "GenerateRandom"
			if hasParameters && strings.Contains(string(body), shown) && !strings.Contains(line, shown) {
				t.Errorf("%s, %s: nothing of the request is recorded: %s", op.Name, how, line)
			}
		}
		here, existing := calls["answered"], calls["answered elsewhere"]
		if out != nil && string(testRecorder().appendCall(nil, &here)) != string(testRecorder().appendCall(nil, &existing)) {
			t.Errorf("%s: what another node answered is recorded differently", op.Name)
		}
	}
}

func jsonOf(t *testing.T, v any) map[string]any {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]any{}
	if err := json.Unmarshal(b, &out); err != nil {
		t.Fatal(err)
	}
	return out
}

// TestEveryFieldIsClassified fails if a field of the service model is neither allowlisted nor
// explicitly withheld.
func TestEveryFieldIsClassified(t *testing.T) {
	list, seen := recordedFields(), map[string]bool{}
	seen["SourceKeyMaterialId"], seen["DestinationKeyMaterialId"] = true, true // in ReEncrypt's additionalEventData
	withheld := withheldFields()
	var walk func(t reflect.Type)
	done := map[reflect.Type]bool{}
	var undecided []string
	walk = func(typ reflect.Type) {
		for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice {
			typ = typ.Elem()
		}
		if typ.Kind() != reflect.Struct || done[typ] {
			return
		}
		done[typ] = true
		for f := range typ.Fields() {
			seen[f.Name] = true
			if f.Type != reflect.TypeFor[[]byte]() && !list[f.Name] && !slices.Contains(withheld, f.Name) {
				undecided = append(undecided, typ.Name()+"."+f.Name)
			}
			walk(f.Type)
		}
	}
	for op := range kmsapi.Operations() {
		walk(reflect.TypeOf(op.New()))
		if out := op.ReadOutput([]byte("{}")); op.Mutating() && out != nil {
			walk(reflect.TypeOf(out))
		}
	}
	if len(undecided) > 0 {
		t.Errorf("fields are neither allowlisted nor withheld: %v", undecided)
	}
	for _, name := range append(slices.Sorted(maps.Keys(list)), withheld...) {
		if !seen[name] {
			t.Errorf("no request or answer that is recorded has a member %s", name)
		}
		if list[name] && slices.Contains(withheld, name) {
			t.Errorf("%s is on both lists", name)
		}
	}
}

func TestRedactionReplacesEachSecretOnce(t *testing.T) {
	const hidden = "HIDDEN_DUE_TO_SECURITY_REASONS"
	for _, test := range []struct {
		name, message string
		tokens        []string
		want          string
	}{
		{"no token", "not good", nil, "not good"},
		{"empty token", "not good", []string{""}, "not good"},
		{"two tokens", "[AQp1, AQp2] AQp1", []string{"AQp1", "AQp2"}, "[" + hidden + ", " + hidden + "] " + hidden},
		{"repeated token in the marker", "[E]", []string{"E", "E"}, "[" + hidden + "]"},
		{"later token in the marker", "[AQp1]", []string{"AQp1", "DUE"}, "[" + hidden + "]"},
		{"prefix of another token", "[AQp, AQp1]", []string{"AQp", "AQp1"}, "[" + hidden + ", " + hidden + "]"},
	} {
		t.Run(test.name, func(t *testing.T) {
			call := &Call{
				Input: &kmsapi.DescribeKeyRequest{GrantTokens: test.tokens},
				Err:   kmsapi.Errorf(kmsapi.ValidationException, "%s", test.message),
			}
			if got := testRecorder().messageOf(call); got != test.want {
				t.Errorf("the recorded message is %q, want %q", got, test.want)
			}
		})
	}
}
