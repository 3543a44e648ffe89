package released

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/virtual"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/region/api/throttle"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// parsers maps each kind of user-written file to its parser.
var parsers = map[string]func(text []byte) (any, error){
	"identity.yaml": func(text []byte) (any, error) {
		d, err := identity.Parse(text)
		return d.AccessKeys("aws"), err
	},
	"keys.yaml":     func(text []byte) (any, error) { return seed.Parse(text, builtin.Set()) },
	"throttle.yaml": func(text []byte) (any, error) { return throttle.Parse(text, east) },
	"lag.yaml":      func(text []byte) (any, error) { return lagprofile.Parse(text) },
	"schedule.txt":  func(text []byte) (any, error) { return chaos.ParseSchedule(string(text)) },
	"story.txt":     func(text []byte) (any, error) { return scenario.Parse("story.txt", string(text)) },
}

// Each release's configuration files must still parse, and its scenario must still pass.
func TestReleasedConfigFilesParse(t *testing.T) {
	sizetest.Slow(t)
	forEachRelease(t, func(t *testing.T, releaseDir string) {
		for name, read := range parsers {
			text, err := os.ReadFile(filepath.Join(releaseDir, name))
			kmstest.OK(t, err)
			found, err := read(text)
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
			if s, ok := found.(*scenario.Scenario); ok {
				w, err := virtual.New(virtual.Options{Seed: 1, Regions: s.Regions, Nodes: s.Nodes})
				kmstest.OK(t, err)
				if r := scenario.Run(context.Background(), s, w, io.Discard, scenario.Options{}); r.Verdict != scenario.Passed {
					t.Errorf("scenario %s: verdict = %s, want passed: %+v", name, r.Verdict, r)
				}
				kmstest.OK(t, w.Close())
			}
		}
	})
}

// fileVariants are transformations that editors and copy-paste commonly apply to a text file.
var fileVariants = map[string]func(text string) string{
	"with a byte order mark":        func(text string) string { return "\ufeff" + text },
	"with the line ends of Windows": func(text string) string { return strings.ReplaceAll(text, "\n", "\r\n") },
	"in UTF-16": func(text string) string {
		b := []byte("\xff\xfe")
		for _, unit := range utf16.Encode([]rune(text)) {
			b = binary.LittleEndian.AppendUint16(b, unit)
		}
		return string(b)
	},
	"in a code fence": func(text string) string { return "```yaml" + text + "```\n" },
	"with no-break spaces": func(text string) string {
		return regexp.MustCompile(`(?m)^ +|: +|- +`).ReplaceAllStringFunc(text, func(s string) string { return strings.ReplaceAll(s, " ", "\u00a0") })
	},
	"without a last line end":          func(text string) string { return strings.TrimSuffix(text, "\n") },
	"with spaces at the ends of lines": func(text string) string { return strings.ReplaceAll(text, "\n", "  \n") },
}

// Each kind of configuration file must parse to the same value under every transformation in
// fileVariants.
func TestConfigFileVariantsParse(t *testing.T) {
	forEachRelease(t, func(t *testing.T, releaseDir string) {
		for name, read := range parsers {
			text, err := os.ReadFile(filepath.Join(releaseDir, name))
			kmstest.OK(t, err)
			text = append([]byte("\n"), text...) // blank first line for the code fence, so line numbers stay the same
			want, err := read(text)
			kmstest.OK(t, err)
			for how, form := range fileVariants {
				got, err := read([]byte(form(string(text))))
				if err != nil || !reflect.DeepEqual(normalize(got), normalize(want)) {
					t.Errorf("%s %s parses as %+v, %v; want %+v", name, how, got, err, want)
				}
			}
		}
	})
}

// normalize drops source formatting from a parsed file so that results can be compared.
func normalize(found any) any {
	if s, ok := found.(*scenario.Scenario); ok {
		return s.Parts()
	}
	return found
}

// Each release's recorded request history must still parse and pass the consistency checkers.
func TestReleasedHistoriesPassCheckers(t *testing.T) {
	forEachRelease(t, func(t *testing.T, releaseDir string) {
		text, err := os.ReadFile(filepath.Join(releaseDir, "run.jsonl"))
		kmstest.OK(t, err)
		h, err := history.Read(bytes.NewReader(text))
		kmstest.OK(t, err)
		if len(h.Entries) < 20 {
			t.Errorf("history has %d requests, want at least 20", len(h.Entries))
		}
		for _, v := range clients.CheckAll(h, clients.Options{}) {
			if v.Violation != "" || v.Undecided != "" {
				t.Error(v)
			}
		}
	})
}

// Diagnose must warn that an upgrade is irreversible before this binary raises an older cluster's
// feature level.
func TestUpgradeWarning(t *testing.T) {
	forEachRelease(t, func(t *testing.T, releaseDir string) {
		dir := t.TempDir()
		unpack(t, filepath.Join(releaseDir, "cluster.tar.gz"), dir)
		warning := ""
		for _, f := range operate.Diagnose(t.Context(), dir, os.Getenv) {
			if f.About == "upgrade" {
				warning = f.Text
			}
		}
		levels := map[string]uint32{
			"51b89ae": 2, "bc90720": 12, "ece314d1": 15, "6fb8673d": 15, "442e7668": 16, "9a707b2e": 16,
			"3f97ea68": 16, "17b5f415": 17, "5ef8f145": 17, "777dca57": 18, "d841ae60": 19, "ca85c116": 19,
			"77083e82": 20, "dd8f8557": 20, "808d4c7f": 20, "0eb74f4d": 20, "91b3d54d": 20,
			"61d121b0": 20, "5c48481f": 21, "80d9a74f": 21,
		}
		level := levels[filepath.Base(releaseDir)]
		if level == keyengine.FeatureLevel {
			if warning != "" {
				t.Errorf("got upgrade warning %q for a cluster at the current feature level", warning)
			}
			return
		}
		if !strings.Contains(warning, fmt.Sprintf("from %d to %d", level, keyengine.FeatureLevel)) || !strings.Contains(warning, "copy "+dir) {
			t.Errorf("unexpected upgrade warning %q", warning)
		}
	})
}

// The state of a killed node can be at a lower level than its Raft log and cluster.json.
func TestUpgradeWarningUsesRecordedLevel(t *testing.T) {
	forEachRelease(t, func(t *testing.T, releaseDir string) {
		dir := t.TempDir()
		unpack(t, filepath.Join(releaseDir, "cluster.tar.gz"), dir)
		file, err := layout.ReadCluster(layout.Dir(dir))
		kmstest.OK(t, err)
		if file.Level >= keyengine.FeatureLevel {
			return
		}
		file.Level = keyengine.FeatureLevel - 1
		kmstest.OK(t, layout.WriteCluster(layout.Dir(dir), file))

		findings := fmt.Sprint(operate.Diagnose(t.Context(), dir, os.Getenv))
		if want := fmt.Sprintf("rises from %d to", file.Level); !strings.Contains(findings, want) {
			t.Errorf("the findings lack %q: %s", want, findings)
		}
	})
}
