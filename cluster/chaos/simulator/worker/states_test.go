package main

import (
	"testing"

	"github.com/meridian-kms/meridian/cluster/chaos"
)

func TestMayLackMaterial(t *testing.T) {
	lose := func(region, mode string) chaos.Applied {
		return chaos.Applied{Fault: chaos.Fault{Kind: loseRegion, Places: []string{region}, Mode: mode}}
	}
	for name, test := range map[string]struct {
		faults []chaos.Applied
		want   bool
	}{
		"restored":                     {[]chaos.Applied{lose("east", "backup")}, true},
		"rebuilt":                      {[]chaos.Applied{lose("east", "empty")}, false},
		"rebuilt from a restored peer": {[]chaos.Applied{lose("west", "backup"), lose("east", "empty")}, true},
		"fenced by a restored peer":    {[]chaos.Applied{lose("west", "backup"), lose("east", "fence")}, false},
	} {
		if got := mayLackMaterial("east", test.faults); got != test.want {
			t.Errorf("%s: mayLackMaterial = %t, want %t", name, got, test.want)
		}
	}
}
