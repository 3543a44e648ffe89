package client

import (
	"fmt"
	"testing"

	"github.com/meridian-kms/meridian/region/api/audit"
)

func TestLineFilterKeepsWhatGapsNeed(t *testing.T) {
	filter := lineFilter{mention: []byte("mrk-1")}
	for i, tt := range []struct {
		name, key, invokedBy string
		want                 bool
	}{
		{"Encrypt", "mrk-2", "", true}, // ends a gap in the log of a replaced node
		{"Encrypt", "mrk-2", "", false},
		{"Encrypt", "mrk-1", "", true},
		{"AuditRecordsLost", "", "", true},
		{"Encrypt", "mrk-2", "", false},
		{"AuditLogInterrupted", "", "", true},
		{"RotateKey", "mrk-2", "AWS Internal", true},
		{"Encrypt", "mrk-2", "", true}, // ends the gap
		{"Encrypt", "mrk-2", "", false},
	} {
		line := fmt.Sprintf(`{"userIdentity":{"invokedBy":%q},"eventName":%q,"requestParameters":{"keyId":%q}}`,
			tt.invokedBy, tt.name, tt.key)
		got := filter.wanted([]byte(line))
		if got != tt.want {
			t.Errorf("line %d, %s of %q: wanted is %v, want %v", i, tt.name, tt.key, got, tt.want)
		}
		if got {
			record, err := audit.Parse(line)
			if err != nil {
				t.Fatal(err)
			}
			filter.observe(record)
		}
	}
}
