package kmsapi

import (
	"encoding/json"
	"errors"
	"reflect"
	"testing"
)

// parseAny parses data as one JSON value and returns the reader, which holds any error.
func parseAny(data []byte) *reader {
	r := &reader{data: data}
	r.skip()
	r.end()
	return r
}

// The reader must accept only valid JSON, and reject valid JSON only for its documented reasons.
func FuzzReader(f *testing.F) {
	for _, seed := range []string{
		`{}`, ` [1, -0.5e+3 ,true,false,null,"a\u00e9\ud83d\ude00\n"] `, `{"a":{"b":[[]]},"a":1}`, `01`, `-`, `1.`, `1e`, `"\ud800"`, `"\x"`, "\"\x01\"", `tru`,
		`{"a"}`, `{"a":1,}`, `[1,]`, `{,}`, `1 2`, "\"\xff\"", `"`, `"\`, `"\u12`, ``, "\x00", "[\x00]",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		r := parseAny(data)
		switch valid := json.Valid(data); {
		case r.err == nil && !valid:
			t.Errorf("%q was read as JSON", data)
		case r.err != nil && valid:
			// encoding/json replaces invalid Unicode, such as lone surrogates, but the reader
			// rejects it.
			if s := r.err.Message; s != "the body is not UTF-8" && s != "the body is nested too deeply" && !hasEscape(data) {
				t.Errorf("valid JSON %q was rejected: %s", data, s)
			}
		}
	})
}

func hasEscape(data []byte) bool {
	for i := 0; i+1 < len(data); i++ {
		if data[i] == '\\' && data[i+1] == 'u' {
			return true
		}
	}
	return false
}

// Decoding and validation must not panic on any body, and a decoded request must survive a JSON
// round trip.
func FuzzRequest(f *testing.F) {
	f.Add("CreateKey", []byte(`{"KeySpec":"RSA_2048","Tags":[{"TagKey":"a","TagValue":""}],"MultiRegion":true,"Policy":"{}"}`))
	f.Add("Encrypt", []byte(`{"KeyId":"alias/a","Plaintext":"AAEC","EncryptionContext":{"a":"b"},"GrantTokens":["t"],"DryRun":false}`))
	f.Add("ImportKeyMaterial", []byte(`{"KeyId":"k","ImportToken":"AA==","EncryptedKeyMaterial":"","ValidTo":1.5e9}`))
	f.Add("ListKeys", []byte(`{"Limit":-5,"Marker":"\u0100"}`))
	f.Add("CreateGrant", []byte(`{"Operations":["Decrypt","Nope"],"Constraints":{"EncryptionContextSubset":{}}}`))
	f.Fuzz(func(t *testing.T, name string, body []byte) {
		op, ok := Lookup(name)
		if !ok {
			t.Skip()
		}
		in := op.New()
		if err := in.UnmarshalJSON(body); err != nil {
			var apiErr *Error
			if !errors.As(err, &apiErr) || apiErr.Code != SerializationException || apiErr.Message == "" {
				t.Fatalf("decoding failed with %v", err)
			}
			return
		}
		if err := Validate(in); err != nil {
			var apiErr *Error
			if !errors.As(err, &apiErr) || apiErr.Code != ValidationException || len(apiErr.Message) > 32<<10 {
				t.Fatalf("validation failed with %v", err)
			}
		}
		written, err := json.Marshal(in)
		if err != nil {
			t.Fatal(err)
		}
		again := op.New()
		if err := again.UnmarshalJSON(written); err != nil {
			t.Fatalf("%s, written as %s: %v", body, written, err)
		}
		if !reflect.DeepEqual(in, again) {
			t.Fatalf("%s became %#v, then %#v", body, in, again)
		}
	})
}
