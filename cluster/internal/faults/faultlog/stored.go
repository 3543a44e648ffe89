package faultlog

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/internal/textfile"
	"github.com/meridian-kms/meridian/region/api/throttle"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/replication"
)

// storedKinds returns the kinds of fault that have a file in the data directory.
func storedKinds() []fault.Kind {
	return append(faultspec.NetworkKinds(), SyncPaused, Lag, Throttle)
}

// stored returns the active faults that have a file in the data directory.
func stored(dir layout.Dir) (list []Fault, _ error) {
	table, err := fault.Load(dir.FaultsFile())
	if err != nil {
		return nil, err
	}
	for _, rule := range table.Live(time.Now()) {
		list = append(list, Network(rule))
	}
	settings, err := replication.LoadSettings(dir.ReplicationFile())
	if err != nil {
		return nil, err
	}
	text, err := ReadQuotas(dir)
	if err != nil {
		return nil, err
	}
	quotas, err := ParseQuotas(text)
	if err != nil {
		return nil, err
	}
	return slices.Concat(list, Replication(settings), quotas.Faults()), nil
}

// Quotas are request quotas as their file lists them.
type Quotas struct {
	Profile string
	Rates   map[string]float64
}

// ReadQuotas returns the text of the stored request quotas, or nil if there are none.
func ReadQuotas(dir layout.Dir) ([]byte, error) {
	text, err := textfile.ReadFile(os.Open, dir.ThrottleFile(), throttle.MaxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return text, err
}

// ParseQuotas parses request quotas as a node does. An empty text means that there are none.
func ParseQuotas(text []byte) (Quotas, error) {
	if len(text) == 0 {
		return Quotas{Profile: "off"}, nil
	}
	base, rates, err := throttle.ParseRates(text)
	if err != nil {
		return Quotas{}, fmt.Errorf("request quotas: %w", err)
	}
	q := Quotas{Profile: base, Rates: map[string]float64{}}
	for name, rate := range rates {
		q.Rates[string(name)] = rate
	}
	return q, nil
}

// Off reports whether q limits nothing.
func (q Quotas) Off() bool { return q.Profile == "off" && len(q.Rates) == 0 }

// String describes the quotas in one line.
func (q Quotas) String() string {
	var parts []string
	if q.Profile != "off" || q.Off() {
		parts = append(parts, q.Profile)
	}
	for _, name := range slices.Sorted(maps.Keys(q.Rates)) {
		parts = append(parts, fmt.Sprintf("%s %v/s", name, q.Rates[name]))
	}
	return strings.Join(parts, ", ")
}

// Faults describes q as one fault, or none if it is off.
func (q Quotas) Faults() []Fault {
	if q.Off() {
		return nil
	}
	return []Fault{{Rule: fault.Rule{Kind: Throttle}, ID: string(Throttle), Text: "request quotas: " + q.String()}}
}
