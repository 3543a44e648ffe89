package view

import (
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/replication/lagprofile"
)

func TestProfileNameStaysOnOneLine(t *testing.T) {
	text := Profile(&lagprofile.Profile{Name: "mine\nnext: forged"})
	if !strings.HasPrefix(text, `mine\nnext: forged, seed 0`) {
		t.Errorf("got %q", text)
	}
}

func TestAnnouncementsAreListedUnderTheirClass(t *testing.T) {
	text := Profile(&lagprofile.Profile{
		Classes:      map[lagprofile.Class]lagprofile.Dist{lagprofile.Primary: lagprofile.Fixed(time.Minute)},
		Announcement: lagprofile.Fixed(time.Second),
	})
	if !strings.Contains(text, "primary  1s for announcements") {
		t.Errorf("got %q", text)
	}
}
