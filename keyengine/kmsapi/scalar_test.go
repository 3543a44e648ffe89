package kmsapi_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Numbers and booleans in an encryption context are converted to strings. Other non-string values
// are rejected.
func TestMapScalarsDecodeAsStrings(t *testing.T) {
	var in kmsapi.EncryptRequest
	if err := in.UnmarshalJSON([]byte(`{"EncryptionContext":{"a":5,"b":true,"c":-1.5e3,"d":"x","e":false}}`)); err != nil {
		t.Fatal(err)
	}
	want := map[string]string{"a": "5", "b": "true", "c": "-1.5e3", "d": "x", "e": "false"}
	if diff := cmp.Diff(want, in.EncryptionContext); diff != "" {
		t.Errorf("encryption context (-want +got):\n%s", diff)
	}
	for _, value := range []string{"null", "{}", "[]", "tru", "-", "nope"} {
		if err := new(kmsapi.EncryptRequest).UnmarshalJSON([]byte(`{"EncryptionContext":{"a":` + value + `}}`)); err == nil {
			t.Errorf("%s was accepted", value)
		}
	}
}
