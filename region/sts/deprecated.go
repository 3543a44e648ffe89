package sts

import (
	"net/http"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Refuse is the former name of [WriteError].
//
// Deprecated: Use [WriteError].
func Refuse(w http.ResponseWriter, requestID string, f *kmsapi.Error) {
	WriteError(w, requestID, f)
}

// Claims is the former name of [Matches].
//
// Deprecated: Use [Matches].
func Claims(r *http.Request) bool {
	return Matches(r)
}
