package controlapi

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/internal/rules"
	"github.com/meridian-kms/meridian/region/fault"
)

func (s *Server) addPartition(r request, p Partition) (Partition, error) {
	if len(p.Regions) != 2 || p.Regions[0] == p.Regions[1] {
		return p, invalid("regions must list two different Regions")
	}
	r, err := s.withRegions(r, p.Regions...)
	if err != nil {
		return p, err
	}
	return p, r.cluster.AddFault(r.Context(), fault.Rule{Kind: fault.Partition, A: p.Regions[0], B: p.Regions[1], OneWay: p.OneWay})
}

func listPartitions(r request, _ none) (Partitions, error) {
	faults, err := r.cluster.Client().Faults()
	list := []Partition{}
	for _, f := range faults {
		if f.Kind == fault.Partition {
			list = append(list, Partition{Regions: []string{f.A, f.B}, OneWay: f.OneWay})
		}
	}
	return Partitions{list}, err
}

func removePartitions(r request, _ none) (none, error) {
	if query := r.URL.Query(); query.Has("regions") {
		pair := strings.Split(query.Get("regions"), ",")
		if len(pair) != 2 || slices.Contains(pair, "") {
			return none{}, invalid("regions must name two Regions, such as us-east-1,eu-west-1")
		}
		return none{}, r.cluster.Heal(r.Context(), pair[0], pair[1])
	}
	list, err := listPartitions(r, none{})
	for _, p := range list.Partitions {
		err = errors.Join(err, r.cluster.Heal(r.Context(), p.Regions[0], p.Regions[1]))
	}
	return none{}, err
}

// nodesOf returns the names of a Region's nodes.
func nodesOf(c *cluster.Cluster, name string) (names []string, err error) {
	region, err := c.Client().Region(name)
	if err != nil {
		return nil, err
	}
	for _, n := range region.Nodes {
		names = append(names, n.Name)
	}
	return names, nil
}

// stopRegion kills a Region's nodes. It also adds a fault rule that decides what clients see during
// the outage, because the front door would otherwise hold each request while it waits for a ready
// node.
func (s *Server) stopRegion(r request, o Outage) (none, error) {
	region := r.PathValue("region")
	return none{}, s.exclusive(r, func(r request) error {
		r, err := s.withRegions(r, region)
		if err != nil {
			return err
		}
		nodes, err := nodesOf(r.cluster, region)
		if err != nil {
			return err
		}
		rule, err := s.storeRule(rules.Rule{Effect: rules.Outage, Region: region, Mode: o.Mode})
		if err != nil {
			return err
		}
		s.door.Rules().Remove(s.outages[region]) // a second stop changes the mode
		s.outages[region] = rule.ID
		return r.cluster.Kill(context.WithoutCancel(r.Context()), nodes...)
	})
}

func (s *Server) startRegion(r request, _ none) (none, error) {
	return none{}, s.exclusive(r, func(r request) error {
		r, err := s.withRegions(r, r.PathValue("region"))
		if err != nil {
			return err
		}
		return s.endOutage(r, r.PathValue("region"))
	})
}

// endOutage starts a Region's nodes and then lets client requests through again. The caller must
// be in [Server.exclusive].
func (s *Server) endOutage(r request, region string) error {
	nodes, err := nodesOf(r.cluster, region)
	if err != nil {
		return err
	}
	if err := r.cluster.Start(r.Context(), nodes...); err != nil {
		return err
	}
	s.door.Rules().Remove(s.outages[region])
	delete(s.outages, region)
	return nil
}

func (s *Server) heal(r request, _ none) (none, error) {
	return none{}, s.exclusive(r, func(r request) error {
		err := r.cluster.Heal(r.Context(), "", "")
		for _, region := range slices.Sorted(maps.Keys(s.outages)) {
			err = errors.Join(err, s.endOutage(r, region))
		}
		s.door.Rules().Clear()
		return err
	})
}

// Forget removes the rules, outages and logged calls, and restores the request quotas and eventual
// consistency from startup. A reset calls it as an operation of the owner, while all nodes are
// stopped.
func (s *Server) Forget(ctx context.Context, c *cluster.Cluster) error {
	clear(s.outages)
	s.door.Rules().Clear()
	s.door.Calls().Clear()
	s.door.EventualConsistency().Reset()
	return c.SetThrottle(ctx, s.startThrottle)
}
