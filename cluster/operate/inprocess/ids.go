package inprocess

import (
	"sync"

	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/layout"
)

// idSources holds each Region's sequence of IDs under --fixed-ids. The sequence must outlive the
// Region's nodes: a restarted node that began it again would draw the IDs of existing keys.
type idSources struct {
	mu       sync.Mutex
	byRegion map[string]func(account string, b []byte)
}

// forNode returns the ID source for a node that is about to start, or nil for random IDs.
func (s *idSources) forNode(dir layout.Dir, name string) (func(account string, b []byte), error) {
	file, err := layout.ReadCluster(dir)
	if err != nil {
		return nil, err
	}
	r, ok := file.Region(layout.RegionOf(name))
	if !ok || file.Fixed.IDs == "" {
		return nil, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byRegion == nil {
		s.byRegion = map[string]func(string, []byte){}
	}
	if !r.Bootstrapped || s.byRegion[r.Name] == nil { // the Region is new, or was reset
		s.byRegion[r.Name] = region.SeededIDs(r.Name + "/" + file.Fixed.IDs)
	}
	return s.generator(r.Name), nil
}

// generator returns a function that generates IDs from a Region's current sequence, which all of its nodes share.
func (s *idSources) generator(region string) func(account string, b []byte) {
	return func(account string, b []byte) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.byRegion[region](account, b)
	}
}
