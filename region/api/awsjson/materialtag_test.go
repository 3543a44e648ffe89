package awsjson

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/inject"
)

func TestRejectedRequestHidesCustomMaterial(t *testing.T) {
	const material = "c2VjcmV0"
	throttle := func(*kmsapi.Operation, *kmsapi.Call, kmsapi.Input) *kmsapi.Error {
		return kmsapi.Errorf(kmsapi.ThrottlingException, "Rate exceeded")
	}
	for _, tt := range []struct {
		name, value, keySpec string
		directive            inject.Directive
		want                 string
	}{
		{name: "too long", value: strings.Repeat(material, 33), keySpec: "HMAC_256", want: "at most 256 characters"},
		{name: "another invalid field", value: material, keySpec: "HMAC", want: "keySpec"},
		{name: "throttled", value: strings.Repeat(material, 32), keySpec: "HMAC_256", want: "Rate exceeded"},
		{
			name: "injected error", value: material, keySpec: "HMAC_256", want: "injected",
			directive: inject.Directive{DryRun: true, Code: kmsapi.KMSInternalException, Message: "injected"},
		},
	} {
		var observed []byte
		h := New(Config{
			Dispatch: new(fake).dispatch, Verifier: trustingVerifier{}, Admit: throttle, Log: slog.New(slog.DiscardHandler),
			Observe: func(o Outcome) { observed, _ = json.Marshal([]any{o.Input, o.Err.Message}) },
		})
		body := `{"KeySpec": "` + tt.keySpec + `", "Tags": [{"TagKey": "team", "TagValue": "billing"},
			{"TagKey": "_custom_key_material_", "TagValue": "` + tt.value + `"}]}`
		header := http.Header{"Authorization": {"111122223333"}, "X-Amz-Target": {"TrentService.CreateKey"}}
		request := Request{ID: "1", Raw: kmsapi.Raw{Header: header, Body: []byte(body)}}
		ctx := inject.Accept(httptest.NewRequest(http.MethodPost, "/", nil), tt.directive.Header("1")).Context()
		resp := h.Handle(ctx, request)

		got := string(observed) + string(resp.Body)
		if strings.Contains(got, material) || !strings.Contains(got, "billing") || !strings.Contains(got, tt.want) {
			t.Errorf("%s: the outcome and response are %s, want %q and the other tag, without the material", tt.name, got, tt.want)
		}
	}
}
