package keyengine

import "slices"

// Batch sizes for garbage collecting a deleted key's grants. The grants stop working immediately,
// but their rows are deleted incrementally: removing tens of thousands in one log record would
// stall the Region for longer than a revocation may take.
const (
	deleteBatchSize = 256 // grants removed when the key is deleted
	sweepBatchSize  = 8   // grants removed by each later command
)

// sweepQueue is a FIFO queue of deleted keys whose grants still await garbage collection. It is
// stored in the row "g/gone".
type sweepQueue struct {
	_    struct{} `cbor:",toarray"`
	Keys []string // <account>/<key id>
}

// deleteKeyGrants removes the first batch of a deleted key's grants and queues any remainder for
// sweepGrants.
func (s state) deleteKeyGrants(key Ref) {
	s.Delete([]byte(grantCount(key)))
	done := s.dropGrants(key, deleteBatchSize)
	if !done {
		queue := s.loadSweepQueue()
		queue.Keys = append(queue.Keys, key.String())
		s.putSweepQueue(queue)
	}
}

// sweepGrants removes one batch of a deleted key's grants and reports whether more may remain.
func (s state) sweepGrants() (more bool) {
	queue := s.loadSweepQueue()
	if len(queue.Keys) == 0 {
		return false
	}
	done := s.dropGrants(parseRef([]byte(queue.Keys[0])), sweepBatchSize)
	if done {
		queue.Keys = slices.Delete(queue.Keys, 0, 1)
		s.putSweepQueue(queue)
	}
	return true
}

// finishSweep removes all remaining grants of a deleted replica before it is re-created. The new
// replica has the same key ID and would otherwise inherit them.
func (s state) finishSweep(key Ref) {
	queue := s.loadSweepQueue()
	i := slices.Index(queue.Keys, key.String())
	if i < 0 {
		return
	}
	for done := false; !done; {
		done = s.dropGrants(key, deleteBatchSize)
	}
	queue.Keys = slices.Delete(queue.Keys, i, i+1)
	s.putSweepQueue(queue)
}

func (s state) loadSweepQueue() *sweepQueue {
	if queue, ok := load[sweepQueue](s, []byte(rowSweepQueue)); ok {
		return queue
	}
	return new(sweepQueue)
}

func (s state) putSweepQueue(queue *sweepQueue) {
	if len(queue.Keys) == 0 {
		s.Delete([]byte(rowSweepQueue))
		return
	}
	s.put([]byte(rowSweepQueue), queue)
}

// dropGrants removes up to n of a key's grants and reports whether the key is known to have none
// left.
func (s state) dropGrants(key Ref, n int) (done bool) {
	prefix := grantRow(key, "")
	found := keysWith(s, prefix, n)
	for _, k := range found {
		s.dropGrant(GrantRef{key, string(k[len(prefix):])})
	}
	return len(found) < n
}
