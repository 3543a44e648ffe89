package page

import (
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// Key compares the state of one key across Regions.
type Key struct {
	view.Comparison
	Silent []string          `json:"silent"` // unreachable Regions
	ARNs   map[string]string `json:"arns"`   // by Region; cross-account requests need the ARN
	Lags   view.KeyLags      `json:"lags"`   // what `meridian lag --key` shows as pending
}

// keyOf builds the cross-Region comparison from each Region's state of a key.
func keyOf(states []adminapi.KeyState, silent []string) Key {
	k := Key{
		Comparison: view.CompareRegions(states),
		Silent:     append([]string{}, silent...),
		ARNs:       map[string]string{},
		Lags:       view.KeyLagsOf(states).Behind(),
	}
	for _, s := range states {
		if s.Known {
			partition := arn.PartitionOf(s.Region)
			name := arn.Key{Partition: partition, Region: s.Region, Account: s.Shared.Account, ID: s.KeyID}
			k.ARNs[s.Region] = name.String()
		}
	}
	return k
}
