package rules

import (
	"encoding/json"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine/ciphertext"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const (
	againAccount = "111122223333"
	againAlice   = "arn:aws:iam::111122223333:user/alice"
	keyA         = "mrk-aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
	keyB         = "mrk-bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"
	keyC         = "mrk-cccccccccccccccccccccccccccccccc"
)

func alicesRequest(operation string, input map[string]any) *Request {
	body, _ := json.Marshal(input)
	return &Request{
		Operation: operation, Region: "us-east-1", Account: againAccount, Caller: againAlice,
		AccessKey: "AKIAALICEEXAMPLE0001", Body: body, Fields: ParseFields(body),
	}
}

func ruleAgainst(req *Request, resp Response, callerARN string) (Rule, bool) {
	var l Log
	l.Append(req, resp, time.Now())
	calls, _ := l.Calls(Filter{})
	return calls[0].FailAgain(callerARN)
}

func ruleHits(t *testing.T, r Rule, req *Request) bool {
	t.Helper()
	var s Set
	if _, err := s.Add(r); err != nil {
		t.Fatal(err)
	}
	return s.Decide(req).Fault != nil
}

func arnOf(key string) string { return "arn:aws:kms:us-east-1:" + againAccount + ":key/" + key }

// inputOn returns a request on a key, which it names as spell does. Without spell, only a ciphertext names it.
func inputOn(op *kmsapi.Operation, key, destination string, spell func(string) string) map[string]any {
	header := ciphertext.Header{Algorithm: ciphertext.AES256GCM, Key: ciphertext.Key{Account: againAccount, KeyID: key}}
	values := map[string]any{
		"CiphertextBlob":   (&ciphertext.Blob{Header: header, Sealed: make([]byte, 32)}).Append(nil),
		"DestinationKeyId": destination,
		"GrantToken":       "token-of-" + key,
	}
	if spell != nil {
		values["KeyId"], values["SourceKeyId"], values["TargetKeyId"] = spell(key), spell(key), spell(key)
		values["AliasName"] = "alias/app"
		if op.Name == "DeleteAlias" {
			values["AliasName"] = "alias/" + key
		}
	}
	input := map[string]any{}
	for name, value := range values {
		if _, ok := reflect.TypeOf(op.New()).Elem().FieldByName(name); ok {
			input[name] = value
		}
	}
	return input
}

func TestFailAgainForEveryOperation(t *testing.T) {
	spellings := map[string]func(string) string{
		"ID":      func(key string) string { return key },
		"ARN":     arnOf,
		"alias":   func(key string) string { return "alias/" + key },
		"unnamed": nil,
	}
	for op := range kmsapi.Operations() {
		success := Response{Status: http.StatusOK, Body: []byte("{}")}
		switch op.Name {
		case "Decrypt":
			success.Body = []byte(`{"KeyId":"` + arnOf(keyA) + `"}`)
		case "ReEncrypt":
			success.Body = []byte(`{"KeyId":"` + arnOf(keyB) + `"}`)
		}
		failure := Response{Status: http.StatusBadRequest, Error: &kmsapi.Error{Code: kmsapi.DisabledException}}
		for name, spell := range spellings {
			for _, resp := range []Response{success, failure} {
				input := inputOn(op, keyA, keyB, spell)
				same := alicesRequest(op.Name, input)
				rule, ok := ruleAgainst(same, resp, againAlice)
				if want := !takesKey(op) || spell != nil || input["CiphertextBlob"] != nil; ok != want {
					t.Errorf("%s by %s, status %d: has a rule = %v, want %v", op.Name, name, resp.Status, ok, want)
				}
				if !ok {
					continue
				}
				if !ruleHits(t, rule, same) {
					t.Errorf("%s by %s: the rule %v misses the same request", op.Name, name, rule)
				}
				for _, keys := range [][2]string{{keyB, keyC}, {keyC, keyB}, {keyC, keyA}} {
					other := alicesRequest(op.Name, inputOn(op, keys[0], keys[1], spell))
					if takesKey(op) && ruleHits(t, rule, other) {
						t.Errorf("%s by %s: the rule %v hits %s", op.Name, name, rule, other.Body)
					}
				}
				same.Caller, same.AccessKey = "arn:aws:iam::"+againAccount+":user/bob", "AKIABOBEXAMPLE000001"
				if ruleHits(t, rule, same) {
					t.Errorf("%s by %s: the rule %v hits another caller", op.Name, name, rule)
				}
			}
		}
	}
}

func TestFailAgainRepeatsTheKindOfFailure(t *testing.T) {
	failed := func(code string) *kmsapi.Error { return &kmsapi.Error{Code: code} }
	for want, resp := range map[string]Response{
		"error on":                     {Status: 200},
		"error (DisabledException) on": {Status: 400, Error: failed(kmsapi.DisabledException)},
		"throttle on":                  {Status: 400, Error: failed(kmsapi.ThrottlingException)},
		"lost-response on":             {Injected: LostResponse},
		"outage on":                    {Status: 500, Error: failed(kmsapi.KMSInternalException), Injected: Outage},
		"outage (refuse) on":           {Injected: Outage, Mode: ModeRefuse},
		"outage (hang) on":             {Injected: Latency},
	} {
		req := alicesRequest("ListKeys", nil)
		rule, _ := ruleAgainst(req, resp, "")
		if !strings.HasPrefix(rule.String(), want) {
			t.Errorf("the rule is %q, want %q", rule, want)
		}
		if rule.Caller != req.AccessKey {
			t.Errorf("without an ARN, the caller is %q, want the access key", rule.Caller)
		}
	}
}

func TestFailAgainNeedsAKeyThatARuleCanName(t *testing.T) {
	notFound := Response{Status: http.StatusBadRequest, Error: &kmsapi.Error{Code: kmsapi.NotFoundException}}
	describe := func(key string) *Request { return alicesRequest("DescribeKey", map[string]any{"KeyId": key}) }
	otherRegion := strings.Replace(arnOf(keyA), "us-east-1", "eu-west-1", 1)
	for _, key := range []string{"none", otherRegion, "alias/" + strings.Repeat("a", maxLogged)} {
		if rule, ok := ruleAgainst(describe(key), notFound, againAlice); ok {
			t.Errorf("%.60s has the rule %v", key, rule)
		}
	}
	rule, _ := ruleAgainst(describe("alias/app"), notFound, againAlice)
	if ruleHits(t, rule, describe("arn:aws:kms:us-east-1:444455556666:alias/app")) {
		t.Errorf("the rule %v hits another account's alias", rule)
	}
}
