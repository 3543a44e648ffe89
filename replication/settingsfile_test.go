package replication_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// settingsFiles maps the contents of a settings file to the expected error text, or "" if it is
// valid.
var settingsFiles = map[string]string{
	`{"format":1,"version":7,"lag":{"name":"x","seed":3,"classes":{"status":{"shape":"constant","valuesNanos":[5]}}},"paused":["us-east-1"]}`: "",
	`{"format":1}`:               "",
	`{"format":2}`:               "it has format 2, this program reads up to 1",
	`{}`:                         "it has no format",
	`not json`:                   "replication settings: invalid character",
	``:                           "replication settings: unexpected end",
	`{"format":1,"version":-1}`:  "cannot unmarshal",
	`{"format":1,"paused":[""]}`: "has an empty name",
	`{"format":1,"lag":{"classes":{"speed":{}}}}`:                                       `no class "speed"`,
	`{"format":1,"lag":{"classes":{"status":{"shape":"constant","valuesNanos":[-5]}}}}`: "not between 0s",
	`{"format":1,"lag":{"links":[{"from":"","to":"b"}]}}`:                               "needs both from and to",
}

func TestLoadSettings(t *testing.T) {
	for text, wrong := range settingsFiles {
		path := filepath.Join(t.TempDir(), "dials.json")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := replication.LoadSettings(path)
		switch {
		case wrong == "" && err != nil:
			t.Errorf("%s: %v", text, err)
		case wrong != "" && (err == nil || !strings.Contains(err.Error(), wrong) || !strings.Contains(err.Error(), path)):
			t.Errorf("%s: %v, want %q and the file's name", text, err, wrong)
		}
	}
	if d, err := replication.LoadSettings(filepath.Join(t.TempDir(), "none.json")); err != nil || d.Format != replication.SettingsFormat || len(d.Paused) > 0 {
		t.Errorf("without a file: %+v, %v", d, err)
	}
	path := filepath.Join(t.TempDir(), "dials.json")
	if err := os.WriteFile(path, []byte(`{"format":1,"paused":[`+strings.Repeat(`"r",`, 1<<19)+`"r"]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := replication.LoadSettings(path); err == nil || !strings.Contains(err.Error(), "more than 1048576 bytes") {
		t.Errorf("oversized file: %v", err)
	}
}

// Settings are validated before they are stored, and no node starts if it cannot load them.
func TestValidSettingsFitTheirFile(t *testing.T) {
	delay := lagprofile.Dist{Shape: lagprofile.Percentiles}
	for point := 0.0; point <= 100; point += 4 {
		delay.Points = append(delay.Points, point)
		delay.Values = append(delay.Values, time.Hour)
	}
	rule := lagprofile.Rule{From: lagprofile.Any, To: lagprofile.Any, Classes: map[lagprofile.Class]lagprofile.Dist{}}
	for _, class := range lagprofile.Classes() {
		rule.Classes[class] = delay
	}

	for _, links := range []int{100, 150, lagprofile.MaxLinks} {
		settings := replication.Settings{Format: replication.SettingsFormat}
		settings.Lag.Links = slices.Repeat([]lagprofile.Rule{rule}, links)
		text, err := json.MarshalIndent(settings, "", "  ")
		if err != nil {
			t.Fatal(err)
		}
		_, loadErr := replication.ParseSettings(text)
		if err := settings.Validate(); (err == nil) != (loadErr == nil) {
			t.Errorf("%d links: Validate returned %v, but loading returned %v", links, err, loadErr)
		}
		if links == 100 && loadErr != nil {
			t.Errorf("%d links: %v", links, loadErr)
		}
	}
}

// FuzzParseSettings checks that accepted settings are valid and survive a JSON round trip.
func FuzzParseSettings(f *testing.F) {
	for text := range settingsFiles {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		d, err := replication.ParseSettings(b)
		if err != nil {
			if !reflect.DeepEqual(d, replication.Settings{}) {
				t.Fatalf("got %+v together with an error", d)
			}
			return
		}
		if err := d.Validate(); err != nil {
			t.Fatal(err)
		}
		text, err := json.Marshal(d)
		if err != nil {
			t.Fatal(err)
		}
		again, err := replication.ParseSettings(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if second, _ := json.Marshal(again); string(second) != string(text) {
			t.Fatalf("%s was read as %s", text, second)
		}
	})
}
