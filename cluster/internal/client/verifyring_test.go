package client

import (
	"testing"

	"github.com/meridian-kms/meridian/region/storage/diagnosis"
)

func TestBlamesNode(t *testing.T) {
	for name, tc := range map[string]struct {
		missing *[32]byte
		want    bool
	}{
		"another problem":           {nil, true},
		"lost material":             {&[32]byte{1}, true},
		"rotation without material": {&[32]byte{}, false},
	} {
		if got := blamesNode(diagnosis.Problem{MissingMaterial: tc.missing}); got != tc.want {
			t.Errorf("%s: blamesNode = %t, want %t", name, got, tc.want)
		}
	}
}
