package view

import (
	"cmp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/region/adminapi"
)

// Keys is the console's table of all keys and their state in each Region.
type Keys struct {
	Regions []string `json:"regions"`
	Silent  []string `json:"silent"` // Regions in which no node responded
	Rows    []KeyRow `json:"rows"`   // keys with pending replication first, then sorted by alias
	// Omitted counts the keys that were left out of Rows to limit its size.
	Omitted int `json:"omitted,omitempty"`
	// Behind counts all keys, also those that were omitted.
	Behind []KeysBehind `json:"behind,omitempty"`
}

// KeysBehind counts the keys with an update from one Region that another has not received.
type KeysBehind struct {
	From string `json:"from"`
	To   string `json:"to"`
	Keys int    `json:"keys"`
	// NewReplica is the ID of one such key that To does not have yet, if there is one.
	NewReplica string `json:"newReplica,omitempty"`
}

// KeyRow describes one key across all Regions.
type KeyRow struct {
	Key     string     `json:"key"` // key ID
	Account string     `json:"account"`
	Spec    string     `json:"spec"`
	Origin  string     `json:"origin"`
	Primary string     `json:"primary"` // primary Region according to the newest key record
	Differs bool       `json:"differs"` // at least one Region is out of date
	Members []*KeyCell `json:"members"` // parallel to Keys.Regions; nil where the key does not exist
}

// KeyCell describes one key in one Region.
type KeyCell struct {
	Role    string   `json:"role"`
	State   string   `json:"state"`
	Version string   `json:"version"`
	Aliases []string `json:"aliases,omitempty"`
	Behind  bool     `json:"behind,omitempty"` // another Region has a newer key record
	// Requested means that a replica was requested for this Region but has not arrived yet. If set,
	// the other fields are empty.
	Requested bool `json:"promised,omitempty"`
}

// KeysOf builds the key table from per-Region key states. It omits deleted keys.
func KeysOf(regions, silent []string, states []adminapi.KeyState) Keys {
	k := Keys{Regions: regions, Silent: append([]string{}, silent...), Rows: []KeyRow{}}
	for _, f := range families(states) {
		lags := f.lags()
		if row, ok := f.row(regions, silent, lags); ok {
			k.Rows = append(k.Rows, row)
		}
		for _, l := range lags {
			k.count(l)
		}
	}
	slices.SortStableFunc(k.Rows, func(a, b KeyRow) int {
		x, y := a.alias(), b.alias()
		return cmp.Or(trueFirst(a.Differs, b.Differs), trueFirst(x != "", y != ""), strings.Compare(x, y))
	})
	return k
}

// count adds a key to k.Behind, if its receiver is known to lack an update.
func (k *Keys) count(l *KeyLag) {
	if l.Records+l.Statuses+l.Materials == 0 || slices.Contains(k.Silent, l.To) {
		return
	}
	i := slices.IndexFunc(k.Behind, func(b KeysBehind) bool { return b.From == l.From && b.To == l.To })
	if i < 0 {
		i = len(k.Behind)
		k.Behind = append(k.Behind, KeysBehind{From: l.From, To: l.To})
	}
	k.Behind[i].Keys++
	if l.Received == "" {
		k.Behind[i].NewReplica = l.Key
	}
}

// trueFirst is a comparison function that sorts true before false.
func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// alias returns the key's first alias in any Region, or "" if it has none.
func (r *KeyRow) alias() string {
	for _, m := range r.Members {
		if m != nil && len(m.Aliases) > 0 {
			return m.Aliases[0]
		}
	}
	return ""
}

// row builds the key's row of the key table. It returns false if the key is deleted in every
// Region.
func (f *keyFamily) row(regions, silent []string, lags KeyLags) (row KeyRow, exists bool) {
	newest := f.newest(anyRegion).Shared
	row = KeyRow{Key: f.key, Account: newest.Account, Spec: newest.Spec, Origin: newest.Origin, Primary: newest.Primary}
	for _, region := range regions {
		var cell *KeyCell
		s := f.at(region)
		switch {
		case live(s):
			exists = true
			cell = &KeyCell{
				Role: s.Own.Role, State: s.Own.State, Version: s.Shared.Version, Aliases: s.Own.Aliases,
				Behind: lags.missingRecord(region) != nil,
			}
		case s == nil && listed(newest, region) && !slices.Contains(silent, region):
			cell = &KeyCell{Requested: true}
		}
		row.Differs = row.Differs || (cell != nil && (cell.Behind || cell.Requested))
		row.Members = append(row.Members, cell)
	}
	return row, exists
}
