package region

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func TestSoftDenialIsLoggedOncePerRequest(t *testing.T) {
	var log strings.Builder
	az := authorizer{
		Config:   Config{Logger: slog.New(slog.NewTextHandler(&log, nil))},
		baseAuth: keyengine.AuthRequest{AuditOnly: true},
	}
	denials := []keyengine.AuthDecision{
		{Action: "kms:ReEncryptFrom", Resource: "a", AuditOnly: true},
		{Action: "kms:ReEncryptTo", Resource: "a", AuditOnly: true},
		{Action: "kms:ReEncryptTo", Resource: "b", AuditOnly: true},
	}
	const requests = 2
	for range requests {
		auth := az.newAuthRequest(&kmsapi.Call{}, nil, nil)
		for range 3 { // as if concurrent writes made the handler repeat its read
			for _, d := range denials {
				auth.OnDecision(d)
			}
		}
	}

	if got, want := strings.Count(log.String(), "\n"), requests*len(denials); got != want {
		t.Errorf("logged %d denials, want %d", got, want)
	}
}
