package kmsapi_test

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func TestErrorBody(t *testing.T) {
	for body, want := range map[string]kmsapi.Error{
		`{"__type":"NotFoundException","message":"<a>"}`:   {Code: kmsapi.NotFoundException, Message: "<a>", Status: 400},
		`{"__type":"AccessDeniedException","Message":"a"}`: {Code: kmsapi.AccessDeniedException, Message: "a", Status: 403},
		`{"__type":"InvalidCiphertextException"}`:          {Code: kmsapi.InvalidCiphertextException, Status: 400},
	} {
		if got := want.Body(); string(got) != body {
			t.Errorf("%+v is encoded as %s", want, got)
		}
		if got := kmsapi.ParseError(want.Status, []byte(body)); got == nil || *got != want {
			t.Errorf("%s is decoded as %+v", body, got)
		}
	}
	for _, body := range []string{"", "<html>", `{"message":"a"}`, `{"__type":1}`} {
		if got := kmsapi.ParseError(500, []byte(body)); got != nil {
			t.Errorf("%s is decoded as %+v", body, got)
		}
	}
}
