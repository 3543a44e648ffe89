package cli

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
)

func TestVerifyPassesOnlyWithEveryEventLog(t *testing.T) {
	for name, tt := range map[string]struct {
		v    view.Verification
		want error
	}{
		"former audit log": {view.Verification{OK: true, Unchecked: []string{"audit log of former node"}}, nil},
		"event log":        {view.Verification{OK: true, EventLogUnchecked: true}, operate.ErrUnknown},
		"and a problem":    {view.Verification{EventLogUnchecked: true}, errReported},
	} {
		var out strings.Builder
		a := &app{out: &out, err: io.Discard, json: true}
		if err := a.showVerification(tt.v, nil); !errors.Is(err, tt.want) {
			t.Errorf("%s: error = %v, want %v", name, err, tt.want)
		}
		if ok := strings.Contains(out.String(), `"ok": true`); ok != (tt.want == nil) {
			t.Errorf("%s: the result is %s", name, &out)
		}
	}
}
