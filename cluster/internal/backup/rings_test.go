package backup

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
)

func TestFindRing(t *testing.T) {
	m, r := newManager(t)
	other, otherRegion := newManagerOf(t, "other", east)
	_, westRegion := newManagerOf(t, "cluster", west)
	pack := func(m *Manager) []byte {
		return exportRing(t, m)
	}
	without := func(name string) []byte {
		var files layout.Files
		must(t, json.Unmarshal(pack(m), &files))
		delete(files, name)
		packed, err := json.Marshal(files)
		must(t, err)
		return packed
	}
	t.Chdir(t.TempDir())
	for _, dir := range []string{"flat", "regions/" + east, "data/" + east + "/3", "crashed/.new-old"} {
		saveRing(t, dir, r.ring, nil)
	}
	saveRing(t, "other", otherRegion.ring, nil)
	saveRing(t, "west", westRegion.ring, nil)
	saveRing(t, "locked", r.ring, unknownLock(t))
	writeFile(t, "packed", pack(m))
	writeFile(t, "packed-bom", append([]byte("\ufeff"), pack(m)...))
	writeFile(t, "packed-other", pack(other))
	writeFile(t, "no-root", without(rootFile))
	writeFile(t, "no-keystore", without(keystoreFile))
	writeFile(t, "text", []byte("text"))
	must(t, os.MkdirAll("loop", 0o700))
	must(t, os.Symlink(generationsDir, "loop/"+generationsDir))
	r.lock = unknownLock(t)
	writeFile(t, "packed-locked", pack(m))

	const needed, unopened = "with --keyring, name a directory", "cannot open the key ring of us-east-1"
	for places, want := range map[string][]string{
		"flat":                nil,
		"regions":             nil,
		"data":                nil,
		"crashed":             nil,
		"packed":              nil,
		"packed-bom":          nil,
		"missing locked flat": nil,
		"":                    {needed, "no --keyring was given"},
		"missing":             {needed, "no such file"},
		"text":                {needed, "not a directory"},
		"no-root":             {needed},
		"no-keystore":         {needed},
		"other":               {needed, "other is the key ring of us-east-1 of cluster other"},
		"packed-other":        {needed, "packed-other is the key ring of us-east-1 of cluster other"},
		"west":                {needed, "west is the key ring of eu-west-1 of cluster cluster"},
		"loop":                {unopened, "too many levels of symbolic links"},
		"packed-locked":       {unopened},
		"missing locked":      {unopened},
		"locked missing":      {unopened},
	} {
		t.Run(places, func(t *testing.T) {
			err := NewRings(t.Context(), strings.Fields(places)).Find(Info{ClusterID: "cluster", Region: east})
			if want == nil {
				must(t, err)
			} else {
				wantError(t, err, want...)
			}
		})
	}
}

// Opening a key ring can take a request to a key provider, so Rings does it once.
func TestRingsAreReadOnce(t *testing.T) {
	m, _ := newManager(t)
	info, rings := runScheduled(t, m), NewRings(t.Context(), []string{m.Schedule.Keyring})
	must(t, rings.Find(info))
	must(t, os.RemoveAll(m.Schedule.Keyring))
	must(t, rings.Find(info))
}

// TestSettingsAreTheMostRecentThatMatch tells the versions of cluster.json apart by their ports.
func TestSettingsAreTheMostRecentThatMatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, r := newManager(t)
		other, otherRegion := newManagerOf(t, "other", east)
		save := func(m *Manager, port int, life uint64) string {
			editCluster(t, m, func(c *layout.Cluster) {
				c.Port, c.RestoredFrom = port, []string{"ancestor"}
				c.Regions[0].Life = life
			})
			time.Sleep(time.Second)
			dir := t.TempDir()
			must(t, m.CopyRing(t.Context(), dir))
			return dir
		}
		writeFile(t, m.Dir.ThrottleFile(), []byte("quotas"))
		recovered, older, newer, foreign := save(m, 5001, 2), save(m, 5002, 1), save(m, 5003, 1), save(other, 5004, 9)
		bare, mixed := t.TempDir(), t.TempDir()
		saveRing(t, bare, r.ring, nil)
		saveRing(t, mixed, otherRegion.ring, nil)
		writeFile(t, filepath.Join(mixed, clusterFile), readFile(t, m.Dir.ClusterFile()))
		node := string(m.Dir.Node(east + "/1"))
		saveRing(t, node, r.ring, nil)
		packed := exportRing(t, m)

		own := Info{ClusterID: "cluster", Region: east}
		for name, tc := range map[string]struct {
			places  []string
			backups []Info
			port    int // 0 if no settings match
		}{
			"latest copy":          {[]string{older, newer, older}, []Info{own}, 5003},
			"latest life":          {[]string{older, recovered, newer}, []Info{own}, 5001},
			"another cluster's":    {[]string{foreign, older}, []Info{own}, 5002},
			"node directory":       {[]string{node}, []Info{own}, 5003},
			"packed":               {[]string{writeFile(t, filepath.Join(t.TempDir(), "ring"), packed)}, []Info{own}, 5003},
			"own and ancestor's":   {[]string{older}, []Info{own, {ClusterID: "ancestor", Region: east}}, 5002},
			"only ancestor's":      {[]string{older}, []Info{{ClusterID: "ancestor", Region: east}}, 0},
			"own and unrelated":    {[]string{older}, []Info{own, {ClusterID: "other", Region: east}}, 0},
			"unknown Region":       {[]string{older}, []Info{own, {ClusterID: "cluster", Region: west}}, 0},
			"none saved":           {[]string{bare}, []Info{own}, 0},
			"beside a foreign one": {[]string{mixed}, []Info{own}, 0},
		} {
			c, files := NewRings(t.Context(), tc.places).Settings(tc.backups...)
			port, want := 0, []string{}
			if c != nil {
				port, want = c.Port, []string{filepath.Base(m.Dir.ThrottleFile())}
			}
			if names := slices.Collect(maps.Keys(files)); port != tc.port || !slices.Equal(names, want) {
				t.Errorf("%s: got port %d and the files %q, want %d and %q", name, port, names, tc.port, want)
			}
		}
	})
}
