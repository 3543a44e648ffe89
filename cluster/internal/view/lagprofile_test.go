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
		t.Errorf("Profile = %q, want it to begin with the escaped name and the seed", text)
	}
}

func TestAnnouncementsAreListedUnderTheirClass(t *testing.T) {
	text := Profile(&lagprofile.Profile{
		Classes:      map[lagprofile.Class]lagprofile.Dist{lagprofile.Primary: lagprofile.Fixed(time.Minute)},
		Announcement: lagprofile.Fixed(time.Second),
	})
	if want := "primary  1s for announcements"; !strings.Contains(text, want) {
		t.Errorf("profile %q lacks %q", text, want)
	}
}
