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
func (w *simulation) stepLinks() {
	if len(w.linkChanges) == 0 || w.rng.IntN(3) > 0 {
		return
	}
	c := w.linkChanges[0]
	w.linkChanges = w.linkChanges[1:]
	w.partitioned[c.from][c.to] = c.partitioned
	w.tracef("link %s to %s cut: %v", regionNames[c.from], regionNames[c.to], c.partitioned)
}

// injectRareFault wipes, snapshots or rolls back the message broker, or starts a sequence of link
// faults.
func (w *simulation) injectRareFault() {
	switch w.rng.IntN(5) {
	case 0:
		w.packets.removeIf(inBroker)
		w.count("fault: broker wiped")
		w.tracef("the broker loses all messages")
	case 1:
		w.partitionInSteps(w.rng.IntN(regionCount))
	case 2:
		w.flap(w.rng.IntN(regionCount), w.rng.IntN(regionCount))
	case 3:
		w.brokerSnapshot = append(w.brokerSnapshot[:0], w.packets...)
		w.brokerSnapshot = slices.DeleteFunc(w.brokerSnapshot, func(p packet) bool { return !inBroker(p) })
	default:
		w.rollBack()
	}
}

// partitionInSteps queues partitions of each direction of Region r's links in random order, followed by
// heals in a different order.
func (w *simulation) partitionInSteps(r int) {
	w.count("fault: swizzled links")
	var ways []linkChange
	for q := range regionCount {
		if q != r {
			ways = append(ways, linkChange{r, q, true}, linkChange{q, r, true})
		}
	}
	for _, partitioned := range []bool{true, false} {
		w.rng.Shuffle(len(ways), func(i, j int) { ways[i], ways[j] = ways[j], ways[i] })
		for _, c := range ways {
			c.partitioned = partitioned
			w.linkChanges = append(w.linkChanges, c)
		}
	}
}

// flap queues alternating partitions and heals for one direction of a link.
func (w *simulation) flap(from, to int) {
	w.count("fault: flapping link")
	for i := range 8 {
		w.linkChanges = append(w.linkChanges, linkChange{from, to, i%2 == 0})
	}
}

// rollBack restores the message broker from an older snapshot, which redelivers old messages and
// loses newer ones.
func (w *simulation) rollBack() {
	if len(w.brokerSnapshot) == 0 {
		return
	}
	w.packets.removeIf(inBroker)
	for _, p := range w.brokerSnapshot {
		w.packets.push(p)
	}
	w.count("fault: broker rolled back")
	w.tracef("the broker rolls back to a snapshot of %d messages", len(w.brokerSnapshot))
}
