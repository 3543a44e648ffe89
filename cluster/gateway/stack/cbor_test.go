package stack

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/canonical"
)

// sendCBOR sends a request of the Tagging API in CBOR, and returns the response's status and its body as JSON.
func sendCBOR(t *testing.T, h http.Handler, operation, body string, edit ...func(*http.Request)) string {
	t.Helper()
	path := "/service/ResourceGroupsTaggingAPI_20170126/operation/" + operation
	r := sign(httptest.NewRequest(http.MethodPost, path, strings.NewReader(body)), taggingService)
	setCBORHeaders(r.Header)
	for _, f := range edit {
		f(r)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)

	if got := w.Header().Get(protocolHeader) + " " + w.Header().Get("Content-Type"); got != "rpc-v2-cbor application/cbor" {
		t.Errorf("%s responded in the protocol %q", operation, got)
	}
	text, err := cborToJSON(w.Body.Bytes())
	if err != nil {
		t.Fatalf("%s returned %q: %v", operation, w.Body, err)
	}
	return fmt.Sprintf("%d %s", w.Code, text)
}

func TestTaggingInCBOR(t *testing.T) {
	s := newScripted(t, map[string]string{
		"GetResources": `{"PaginationToken":null,` + oneBucket + `}`,
		"TagResources": `{"FailedResourcesMap":{"other":{"StatusCode":404}}}`,
	})
	s.withRealKMS(func(t *testing.T) {
		key := s.taggedKey("us-east-1", "c=d")
		token := keyTokenPrefix + key[len(keyPrefix):]
		keyList := `"ResourceTagMappingList":[{"ResourceARN":"` + key + `","Tags":[{"Key":"c","Value":"d"}]}]`
		encode := func(in object) string { return string(canonical.Marshal(in)) }
		for _, tt := range []struct{ operation, request, forwarded, want string }{
			{"GetResources", "", `{}`, key},
			{
				"GetResources", "\xbf\x70ResourcesPerPage\x01\xff", // a map of indefinite length
				`{"ResourcesPerPage":1}`, `200 {"PaginationToken":"` + token + `",` + oneBucket + `}`,
			},
			{"GetResources", encode(object{"PaginationToken": token}), "", `200 {"PaginationToken":"",` + keyList + `}`},
			{"GetResources", encode(object{"ResourceTypeFilters": []string{"s3"}}), `{"ResourceTypeFilters":["s3"]}`, `200 {` + oneBucket + `}`},
			{
				"TagResources", encode(object{"ResourceARNList": []string{key, "other"}}),
				`{"ResourceARNList":["other"]}`, `"StatusCode":400},"other":{"StatusCode":404}}}`,
			},
			{"GetResources", "\xa1", "", `400 {"Message":"The request is malformed`},
			{"GetResources", "\x9f" + strings.Repeat("\xa0", 1<<20), "", "too many values"},
			{"GetTagKeys", encode(object{"X": strings.Repeat("\x00", maxTaggingBody)}), "", "larger than 2 MiB"},
			{"TagResources", encode(object{"X": strings.Repeat("<", maxTaggingBody/2)}), "", "larger than 2 MiB"}, // as JSON
		} {
			s.body = ""
			if got := sendCBOR(t, s.proxy, tt.operation, tt.request); !strings.Contains(got, tt.want) {
				t.Errorf("%s %.80q returned %s, want %s", tt.operation, tt.request, got, tt.want)
			}
			if s.body != tt.forwarded {
				t.Errorf("%s %.80q reached the backend as %q, want %q", tt.operation, tt.request, s.body, tt.forwarded)
			}
		}
	})
}

func TestLargestTaggingRequestOfAWS(t *testing.T) {
	const letter = "\U00020000" // four bytes
	values := slices.Repeat([]string{strings.Repeat(letter, 256)}, 20)
	filters := slices.Repeat([]object{{"Key": strings.Repeat(letter, 128), "Values": values}}, 50)
	request := canonical.Marshal(object{"TagFilters": filters, "ResourceTypeFilters": []string{"s3"}})

	s := newScripted(t, map[string]string{"GetResources": `{` + oneBucket + `}`})
	if got, want := sendCBOR(t, s.proxy, "GetResources", string(request)), `200 {`+oneBucket+`}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestBackendErrorsInCBOR(t *testing.T) {
	for reply, want := range map[string]string{
		`status=400|{"__type":"Expired","message":"m"}`:                          `400 {"Message":"m","__type":"Expired"`,
		`status=429 X-Amzn-Errortype=Throttled:uri|{"Message":"m"}`:              `429 {"Message":"m","__type":"Throttled"`,
		`status=400|<E><Code>Expired</Code><Message><![CDATA[m]]></Message></E>`: `400 {"Message":"m","__type":"Expired"`,
		"crash":  `with status 500.","__type":"InternalServiceException"`,
		"<html>": `is not JSON","__type":"BadGateway"`,
	} {
		s := newScripted(t, map[string]string{"GetTagKeys": reply})
		if got := sendCBOR(t, s.proxy, "GetTagKeys", ""); !strings.Contains(got, want) {
			t.Errorf("the reply %s became %s, want %s", reply, got, want)
		}
	}
}

func TestRouterTranslatesCBOROfUnknownAccount(t *testing.T) {
	s := newScripted(t, map[string]string{"GetResources": `{` + oneBucket + `}`})
	unknownKey := func(r *http.Request) {
		r.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential=foo/20260101/us-east-1/tagging/aws4_request")
	}
	got := sendCBOR(t, NewRouter(nil, s.proxy.backend.url, nil), "GetResources", "", unknownKey)
	if want := `200 {` + oneBucket + `}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if accounts := s.last.Header[accountHeader]; accounts != nil {
		t.Errorf("the router chose the account %q", accounts)
	}
}

func FuzzCBORToJSON(f *testing.F) {
	for _, body := range []string{"\xbf\x61a\x9f\x01\xf6\xff\xff", "\xa1\x61a\x78\x01b", "\xa1\x61a\xf9\x7e\x00", "\x7b\xff"} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		estimate := cborValueBytes(body)
		text, err := cborToJSON(body)
		if err != nil || len(body) == 0 {
			return
		}
		if !json.Valid(text) {
			t.Errorf("%q is not JSON", text)
		}
		if least := jsonValueBytes(text); estimate < least {
			t.Errorf("estimated %d bytes for %s, but %d for its JSON", estimate, text, least)
		}
	})
}
