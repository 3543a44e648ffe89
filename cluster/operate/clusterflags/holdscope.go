package clusterflags

import (
	"slices"
	"sync"

	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// maxScopeBytes limits the names in a scope, so that it fits in a request to a node. Beyond that, the scope
// covers every key and alias of the file's accounts, in the file's Regions.
const maxScopeBytes = 512 << 10

// heldNames is the set of keys and aliases that a seed file may still change. It is safe for concurrent use.
type heldNames struct {
	mu    sync.Mutex
	names map[heldName]int // the number of the file's entries that have the name
}

type heldName struct{ region, account, name string }

func namesOf(file *seed.File) *heldNames {
	h := &heldNames{names: map[heldName]int{}}
	add := func(k *seed.Key, region string, aliases []string) {
		for _, name := range append([]string{k.ID}, aliases...) {
			h.names[heldName{region, k.Account, name}]++
		}
	}
	for i := range file.Keys {
		k := &file.Keys[i]
		add(k, k.Region, k.Aliases)
		for _, replica := range k.Replicas {
			add(k, replica.Region, replica.Aliases)
		}
	}
	return h
}

// release removes the names of one of the file's entries.
func (h *heldNames) release(region, account string, names []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, name := range names {
		held := heldName{region, account, name}
		h.names[held]--
		if h.names[held] <= 0 {
			delete(h.names, held)
		}
	}
}

// scope returns the names that are held now.
func (h *heldNames) scope() *adminapi.HoldScope {
	h.mu.Lock()
	defer h.mu.Unlock()
	byRegion := map[string]map[string][]string{}
	size := 0
	for held := range h.names {
		if byRegion[held.region] == nil {
			byRegion[held.region] = map[string][]string{}
		}
		byRegion[held.region][held.account] = append(byRegion[held.region][held.account], held.name)
		size += len(held.name) + len(`"",`)
	}
	for _, byAccount := range byRegion {
		for account, names := range byAccount {
			if size > maxScopeBytes {
				byAccount[account] = []string{adminapi.AnyName}
				continue
			}
			slices.Sort(names)
		}
	}
	return &adminapi.HoldScope{Names: byRegion}
}
