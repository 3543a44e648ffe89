package view

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/replication/lagprofile"
)

func TestProfileNameStaysOnOneLine(t *testing.T) {
	text := Profile(&lagprofile.Profile{Name: "mine\nnext: forged"})
	if !strings.HasPrefix(text, `mine\nnext: forged, seed 0`) {
		t.Errorf("got %q", text)
	}
}
