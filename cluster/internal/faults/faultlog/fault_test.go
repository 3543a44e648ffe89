package faultlog

import (
	"testing"
	"time"

	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

func TestLagNamesWhatIsDelayed(t *testing.T) {
	profile, err := lagprofile.Parse([]byte("name: mine\nclasses: {status: 2s}\ndeletion: 48h\n"))
	if err != nil {
		t.Fatal(err)
	}
	const want = "lag profile mine: delays of up to 2s between Regions, 48h0m0s for deletion"
	if got := Replication(replication.Settings{Lag: profile})[0]; got.Text != want || got.Span != 48*time.Hour {
		t.Errorf("got %q with the span %v, want %q", got.Text, got.Span, want)
	}
}

func TestAddedDelaysAreNotCalledInstant(t *testing.T) {
	profile := new(lagprofile.Profile).With(lagprofile.Link{}, true, lagprofile.Status, lagprofile.Fixed(time.Second))
	const want = "lag profile custom: delays of up to 1s between Regions"
	if got := Replication(replication.Settings{Lag: profile})[0].Text; got != want {
		t.Errorf("text = %q, want %q", got, want)
	}
}

func TestProfileOf(t *testing.T) {
	profile, err := lagprofile.Parse([]byte("name: 'a: b'\nclasses: {status: 2s}\n"))
	if err != nil {
		t.Fatal(err)
	}
	for want, f := range map[string]Fault{
		"a: b":     Replication(replication.Settings{Lag: profile})[0],
		"a little": {Text: "lag profile a little: delays of up to 48h0m0s"},
	} {
		if got := ProfileOf(&f); got != want {
			t.Errorf("profile of %q = %q, want %q", f.Text, got, want)
		}
	}
}
