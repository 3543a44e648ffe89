package sim

import "slices"

// inBroker reports whether p is a cross-Region packet held by the message broker, rather than an
// event within a Region.
func inBroker(p packet) bool { return p.localLeader == nil }

// This file simulates link and message broker faults that span several steps.

// A linkChange partitions or heals one direction of a link between Regions.
type linkChange struct {
	from, to    int
	partitioned bool
}

// stepLinks applies the next queued link partition or heal, with probability 1/3.
func (s *simulation) stepLinks() {
	if len(s.linkChanges) == 0 || s.rng.IntN(3) > 0 {
		return
	}
	c := s.linkChanges[0]
	s.linkChanges = s.linkChanges[1:]
	s.partitioned[c.from][c.to] = c.partitioned
	s.tracef("link %s to %s cut: %v", regionNames[c.from], regionNames[c.to], c.partitioned)
}

// injectRareFault wipes, snapshots or rolls back the message broker, or starts a sequence of link
// faults.
func (s *simulation) injectRareFault() {
	switch s.rng.IntN(5) {
	case 0:
		s.packets.removeIf(inBroker)
		s.count("fault: broker wiped")
		s.tracef("the broker loses all messages")
	case 1:
		s.partitionInSteps(s.rng.IntN(regionCount))
	case 2:
		s.flap(s.rng.IntN(regionCount), s.rng.IntN(regionCount))
	case 3:
		s.brokerSnapshot = append(s.brokerSnapshot[:0], s.packets...)
		s.brokerSnapshot = slices.DeleteFunc(s.brokerSnapshot, func(p packet) bool { return !inBroker(p) })
	default:
		s.rollBack()
	}
}

// partitionInSteps queues partitions of each direction of Region r's links in random order, followed by
// heals in a different order.
func (s *simulation) partitionInSteps(r int) {
	s.count("fault: swizzled links")
	var ways []linkChange
	for q := range regionCount {
		if q != r {
			ways = append(ways, linkChange{r, q, true}, linkChange{q, r, true})
		}
	}
	for _, partitioned := range []bool{true, false} {
		s.rng.Shuffle(len(ways), func(i, j int) { ways[i], ways[j] = ways[j], ways[i] })
		for _, c := range ways {
			c.partitioned = partitioned
			s.linkChanges = append(s.linkChanges, c)
		}
	}
}

// flap queues alternating partitions and heals for one direction of a link.
func (s *simulation) flap(from, to int) {
	s.count("fault: flapping link")
	for i := range 8 {
		s.linkChanges = append(s.linkChanges, linkChange{from, to, i%2 == 0})
	}
}

// rollBack restores the message broker from an older snapshot, which redelivers old messages and
// loses newer ones.
func (s *simulation) rollBack() {
	if len(s.brokerSnapshot) == 0 {
		return
	}
	s.packets.removeIf(inBroker)
	for _, p := range s.brokerSnapshot {
		s.packets.push(p)
	}
	s.count("fault: broker rolled back")
	s.tracef("the broker rolls back to a snapshot of %d messages", len(s.brokerSnapshot))
}
