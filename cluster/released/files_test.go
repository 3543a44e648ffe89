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

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/judge/clients"
	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/scenario"
	"github.com/meridian-kms/meridian/cluster/scenario/virtual"
	"github.com/meridian-kms/meridian/cluster/seed"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/region/throttle"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// readers read each kind of file that people write.
var readers = map[string]func(text []byte) (any, error){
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

// TestWhatWasWrittenIsRead reads the files that each released version had people write. Its stories end as they did.
func TestWhatWasWrittenIsRead(t *testing.T) {
	each(t, func(t *testing.T, kept string) {
		for name, read := range readers {
			text, err := os.ReadFile(filepath.Join(kept, name))
			kmstest.OK(t, err)
			found, err := read(text)
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
			if s, ok := found.(*scenario.Scenario); ok {
				w, err := virtual.New(virtual.Options{Seed: 1, Regions: s.Regions, Nodes: s.Nodes})
				kmstest.OK(t, err)
				if r := scenario.Run(context.Background(), s, w, io.Discard); r.Verdict != scenario.Passed {
					t.Errorf("%s: %+v", name, r)
				}
				kmstest.OK(t, w.Close())
			}
		}
	})
}

// forms are those in which people save a file, or a program of theirs does.
var forms = map[string]func(text string) string{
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

// TestFilesAsPeopleSaveThem: each kind of file says the same in every form.
func TestFilesAsPeopleSaveThem(t *testing.T) {
	each(t, func(t *testing.T, kept string) {
		for name, read := range readers {
			text, err := os.ReadFile(filepath.Join(kept, name))
			kmstest.OK(t, err)
			text = append([]byte("\n"), text...) // has its place in a code fence, which moves no line
			want, err := read(text)
			kmstest.OK(t, err)
			for how, form := range forms {
				got, err := read([]byte(form(string(text))))
				if err != nil || !reflect.DeepEqual(meant(got), meant(want)) {
					t.Errorf("%s %s: %v", name, how, err)
				}
			}
		}
	})
}

// meant is what a file says, without how it is written.
func meant(found any) any {
	if s, ok := found.(*scenario.Scenario); ok {
		return s.Parts()
	}
	return found
}

// TestWhatWasRecordedIsJudged judges a recording of each released version.
func TestWhatWasRecordedIsJudged(t *testing.T) {
	each(t, func(t *testing.T, kept string) {
		text, err := os.ReadFile(filepath.Join(kept, "run.jsonl"))
		kmstest.OK(t, err)
		h, err := history.Read(bytes.NewReader(text))
		kmstest.OK(t, err)
		if len(h.Entries) < 20 {
			t.Errorf("%d calls", len(h.Entries))
		}
		for _, v := range clients.All(h, clients.Options{}) {
			if v.Violation != "" || v.Undecided != "" {
				t.Error(v)
			}
		}
	})
}

// TestAnUpgradeIsAnnounced: before this program raises the feature level of a cluster, people hear that there will be no way back.
func TestAnUpgradeIsAnnounced(t *testing.T) {
	each(t, func(t *testing.T, kept string) {
		dir := t.TempDir()
		unpack(t, filepath.Join(kept, "cluster.tar.gz"), dir)
		says := ""
		for _, f := range cluster.Diagnose(t.Context(), dir, os.Getenv) {
			if f.About == "upgrade" {
				says = f.Says
			}
		}
		level := map[string]uint32{"51b89ae": 2, "bc90720": 12, "ece314d1": 15}[filepath.Base(kept)]
		if level == keyengine.FeatureLevel {
			if says != "" {
				t.Errorf("got upgrade warning %q for a cluster at the current feature level", says)
			}
			return
		}
		if !strings.Contains(says, fmt.Sprintf("from %d to %d", level, keyengine.FeatureLevel)) || !strings.Contains(says, "copy "+dir) {
			t.Errorf("it says %q", says)
		}
	})
}
