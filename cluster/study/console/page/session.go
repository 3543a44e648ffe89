package page

import (
	"context"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// observeTimeout limits how long a Region that does not respond can delay an action of the page.
const observeTimeout = 2 * time.Second

// A click is one thing that the user did on the map. It can take several actions, such as healing two faults.
type click struct {
	Before *observation `json:"before"` // nil if the cluster could not be observed
	// Request is set if the click sent a KMS request. The faults are known from the observations instead, so it does
	// not matter who injected or removed them.
	Request *Action `json:"request,omitempty"`
	Key     string  `json:"key,omitempty"` // ID of the key that the request named or created
	Failed  bool    `json:"failed,omitempty"`
	Code    string  `json:"code,omitempty"` // of the error, if a Region rejected the request
}

// An observation is the state of the cluster that a copy of the session must reach at the same point.
type observation struct {
	Regions []observedRegion `json:"regions"`
	Faults  []fault.Rule     `json:"faults"`
	Pending [][2]string      `json:"pending"` // the links with pending replication
	Keys    []view.KeyRow    `json:"keys"`    // those of the session; Members is parallel to Regions
	// DevelopmentKeys reports whether the access key "test" works.
	DevelopmentKeys bool `json:"developmentKeys"`
}

type observedRegion struct {
	Name    string   `json:"name"`
	Serves  bool     `json:"serves"` // otherwise its keys' states are unknown
	Nodes   int      `json:"nodes"`
	Stopped []string `json:"stopped,omitempty"`
	Paused  []string `json:"paused,omitempty"`
}

// observe returns the current state of the cluster and of the keys with the given IDs. What the page shows can be a
// second old.
func observe(ctx context.Context, c Cluster, ids []string) (*observation, error) {
	statusCtx, cancel := context.WithTimeout(ctx, observeTimeout)
	defer cancel()
	status, err := c.Status(statusCtx)
	if err != nil {
		return nil, err
	}
	keys, err := c.Keys(ctx, 0)
	if err != nil {
		return nil, err
	}

	o := &observation{DevelopmentKeys: status.DevelopmentKeys.Enabled}
	for _, r := range status.Regions {
		region := observedRegion{
			Name:   r.Region,
			Serves: r.Leader != "" && !slices.Contains(keys.Silent, r.Region),
			Nodes:  len(r.Nodes),
		}
		for _, n := range r.Nodes {
			switch n.State {
			case view.Stopped:
				region.Stopped = append(region.Stopped, n.Name)
			case view.Paused:
				region.Paused = append(region.Paused, n.Name)
			}
		}
		o.Regions = append(o.Regions, region)
	}
	for _, f := range status.Faults {
		if f.Owner == "" {
			o.Faults = append(o.Faults, f)
		}
	}
	for _, l := range status.PendingLinks {
		o.Pending = append(o.Pending, [2]string{l.From, l.To})
	}
	for _, row := range keys.Rows {
		if slices.Contains(ids, row.Key) {
			o.Keys = append(o.Keys, row)
		}
	}
	return o, nil
}

// member returns what a Region has of a key, which is nil if it has nothing. known is false if that was not observed.
func (o *observation) member(id, region string) (cell *view.KeyCell, known bool) {
	row := o.key(id)
	i := slices.IndexFunc(o.Regions, func(r observedRegion) bool { return r.Name == region })
	if row == nil || i < 0 || i >= len(row.Members) || !o.Regions[i].Serves {
		return nil, false
	}
	return row.Members[i], true
}

func (o *observation) key(id string) *view.KeyRow {
	if i := slices.IndexFunc(o.Keys, func(row view.KeyRow) bool { return row.Key == id }); i >= 0 {
		return &o.Keys[i]
	}
	return nil
}

func (o *observation) allServe() bool {
	return !slices.ContainsFunc(o.Regions, func(r observedRegion) bool { return !r.Serves })
}
