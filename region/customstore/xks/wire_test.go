package xks

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"reflect"
	"testing"
)

// TestPublishedExample verifies the integrity value in the example from AWS's XKS specification.
func TestPublishedExample(t *testing.T) {
	var r EncryptResponse
	if err := Decode([]byte(`{
		"authenticationTag": "vBxN2ncH1oEkR8WVXpmyYQ==",
		"ciphertext": "ghxkK1txeDNn3q8Y",
		"ciphertextDataIntegrityValue": "qHA/ImC9h5HsLRXqCyPmWgYx7tzyoTplzILbP0fPXsc=",
		"ciphertextMetadata": "a2V5X3ZlcnNpb249MQ==",
		"initializationVector": "HMrlRw85cAJUd5Ax"
	}`), &r); err != nil {
		t.Fatal(err)
	}
	if got := r.Digest([]byte("project=nile,department=marketing")); !bytes.Equal(got, r.Integrity) {
		t.Errorf("the integrity value is %s", base64.StdEncoding.EncodeToString(got))
	}
}

func TestAADEncodingIsUnambiguous(t *testing.T) {
	if got := EncodeAAD([]byte("aad"), []byte("m")); string(got) != "\x00\x03aad\x01m" {
		t.Errorf("EncodeAAD = %q, want %q", got, "\x00\x03aad\x01m")
	}
	if bytes.Equal(EncodeAAD([]byte("m"), nil), EncodeAAD(nil, []byte("m"))) {
		t.Error("one passes for the other")
	}
}

// FuzzDecode checks that every message that decodes survives a round trip.
func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"requestMetadata":{"kmsOperation":"Encrypt","kmsRequestId":"1"},"plaintext":"AAAA","encryptionAlgorithm":"AES_GCM"}`))
	f.Add([]byte(`{"ekmFleetDetails":[{"id":"1","model":"m","healthStatus":"ACTIVE"}],"xksProxyFleetSize":1,"xksProxyVendor":"","xksProxyModel":"","ekmVendor":""}`))
	f.Add([]byte(`{"ciphertext":"AAAA","initializationVector":"AAAA","authenticationTag":null,"ciphertextMetadata":7}`))
	f.Add([]byte(`{"keySpec":"AES_256","keyUsage":["ENCRYPT",null],"keyStatus":"\ud800"}`))
	f.Fuzz(func(t *testing.T, message []byte) {
		for _, v := range []any{
			new(MetadataRequest), new(HealthResponse), new(KeyResponse), new(EncryptRequest), new(EncryptResponse), new(DecryptRequest),
			new(DecryptResponse), new(ErrorResponse),
		} {
			if Decode(message, v) != nil {
				continue
			}
			written, err := json.Marshal(v)
			if err != nil {
				t.Fatal(err)
			}
			again := reflect.New(reflect.TypeOf(v).Elem()).Interface()
			if err := Decode(written, again); err != nil {
				t.Fatalf("%s does not read what it wrote: %v\n%s", reflect.TypeOf(v), err, written)
			}
			if twice, _ := json.Marshal(again); !bytes.Equal(written, twice) {
				t.Errorf("%s became %s", written, twice)
			}
		}
	})
}

// FuzzSealed checks that every stored ciphertext that decodes survives a round trip.
func FuzzSealed(f *testing.F) {
	good := &Sealed{Ciphertext: []byte("c"), Metadata: []byte("metadata"), IV: make([]byte, 12), Tag: make([]byte, TagBytes)}
	f.Add(good.marshal())
	f.Add([]byte{sealedVersion, 255, 255})
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := unmarshalSealed(b); err == nil && !bytes.Equal(s.marshal(), b) {
			t.Errorf("%x became %x", b, s.marshal())
		}
	})
}
