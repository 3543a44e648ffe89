package sim

import "slices"

// queue is a min-heap of packets ordered by delivery time. It avoids container/heap, which would
// allocate for every packet.
type queue []packet

func (p *packet) before(other *packet) bool {
	return p.at < other.at || (p.at == other.at && p.number < other.number)
}

func (q *queue) push(p packet) {
	h := append(*q, packet{})
	i := len(h) - 1
	for ; i > 0 && p.before(&h[(i-1)/2]); i = (i - 1) / 2 {
		h[i] = h[(i-1)/2]
	}
	h[i] = p
	*q = h
}

// pop removes and returns the earliest packet.
func (q *queue) pop() packet {
	h, last := *q, len(*q)-1
	next, moved := h[0], h[last]
	h[last] = packet{}
	h = h[:last]
	*q = h
	i := 0
	for child := 1; child < last; child = 2*i + 1 {
		if child+1 < last && h[child+1].before(&h[child]) {
			child++
		}
		if moved.before(&h[child]) {
			break
		}
		h[i] = h[child]
		i = child
	}
	if last > 0 {
		h[i] = moved
	}
	return next
}

// removeIf deletes the packets that satisfy match and rebuilds the heap.
func (q *queue) removeIf(match func(packet) bool) {
	rest := slices.DeleteFunc(*q, match)
	*q = rest[:0]
	for _, p := range rest {
		q.push(p)
	}
}
