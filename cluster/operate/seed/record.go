package seed

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/layout"
)

const (
	recordFormat   = 1
	maxRecordBytes = 16 * MaxFileBytes
	// digestBytes is enough to notice an edit, and too few to say anything useful about key material.
	digestBytes = 6
)

// A record has the entries of seed files that a cluster has accepted.
type record struct {
	Format  int                 `json:"format"`
	Entries map[string]accepted `json:"entries"` // by [Key.recordName]
}

// accepted is what a record keeps of one entry. Each list is sorted.
type accepted struct {
	Regions   []string `json:"regions"`
	Settings  []string `json:"settings"`            // digests
	Materials []string `json:"materials,omitempty"` // digests
}

func (a accepted) equal(other accepted) bool {
	return slices.Equal(a.Settings, other.Settings) && slices.Equal(a.Materials, other.Materials)
}

func readRecord(d layout.Dir) (record, error) {
	empty := record{Format: recordFormat, Entries: map[string]accepted{}}
	r, err := layout.Load(d.SeedRecord(), maxRecordBytes, empty, func(text []byte) (r record, err error) {
		if err := json.Unmarshal(text, &r); err != nil {
			return r, err
		}
		if r.Format != recordFormat || r.Entries == nil {
			return r, fmt.Errorf("not a record of format %d", recordFormat)
		}
		return r, nil
	})
	if err != nil {
		return r, fmt.Errorf("%w; delete that file to accept the seed file as it is", err)
	}
	return r, nil
}

func (r record) write(d layout.Dir) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return layout.WriteText(d.SeedRecord(), text, 0o600)
}

// recordName identifies the key of an entry. Single-Region keys in different Regions are unrelated.
func (k *Key) recordName() string {
	if arn.IsMultiRegion(k.ID) {
		return k.Account + "/" + k.ID
	}
	return k.Account + "/" + k.ID + "/" + k.Region
}

// summarize returns what a record keeps of k, which has the given settings.
func (k *Key) summarize(settings []setting) accepted {
	a := accepted{Regions: []string{k.Region}}
	for _, x := range k.Replicas {
		a.Regions = append(a.Regions, x.Region)
	}
	for _, s := range settings {
		a.Settings = append(a.Settings, k.digest(s))
	}
	materials := k.backingKeys
	if materials == nil && k.Material != nil {
		materials = []string{hex.EncodeToString(k.Material)}
	}
	for _, material := range materials {
		a.Materials = append(a.Materials, k.digest(setting{name: "material", value: material}))
	}
	slices.Sort(a.Regions)
	slices.Sort(a.Settings)
	slices.Sort(a.Materials)
	return a
}

func (k *Key) digest(s setting) string {
	sum := sha256.Sum256([]byte(k.ID + "/" + s.region + "/" + s.name + "/" + s.value))
	return hex.EncodeToString(sum[:digestBytes])
}
