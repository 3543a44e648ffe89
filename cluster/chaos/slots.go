package chaos

import (
	"sync"

	"github.com/meridian-kms/meridian/cluster/chaos/requestgen"
)

// maxKeyUses is the number of requests after which a key is replaced, so that keys are also created under faults, and
// none reaches its quota of rotations.
const maxKeyUses = 150

// A slot holds a KMS key that all clients share. The key is replaced periodically.
type slot struct {
	class   Class
	account string

	mu        sync.Mutex
	key       *requestgen.Key
	uses      int
	renewing  bool // a client is creating the replacement key
	permanent bool // the key is never replaced
}

// use counts one use of the slot's key. If renew is true, the caller must create a replacement key
// and call setKey.
func (s *slot) use() (key *requestgen.Key, renew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.uses++
	if s.key == nil || (s.uses >= maxKeyUses && !s.permanent) {
		renew = !s.renewing
		s.renewing = s.renewing || renew
	}
	return s.key, renew
}

// currentKey returns the slot's key, or nil if it has none yet.
func (s *slot) currentKey() *requestgen.Key {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.key
}

// setKey completes a key renewal. A nil key means that creation failed; the old key stays until
// a later attempt.
func (s *slot) setKey(key *requestgen.Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.renewing = false
	if key != nil {
		s.key = key
		s.uses = 0
	}
}

// markDeleted schedules the slot for renewal if it still holds the deleted key.
func (s *slot) markDeleted(key *requestgen.Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.key == key {
		s.uses = maxKeyUses
	}
}

// keyPool holds the slots of all keys that the workload uses.
type keyPool struct {
	regions map[string]map[Class][]*slot
	shared  map[Class][]*slot
	planned []*slot // see startFamilyClients and startLifeCycles; each is empty until a client has created its key
}

func newKeyPool(regions []string) *keyPool {
	p := &keyPool{regions: map[string]map[Class][]*slot{}, shared: map[Class][]*slot{}}
	for _, name := range regions {
		p.regions[name] = map[Class][]*slot{SingleRegion: newSlots(SingleRegion), Deletable: newSlots(Deletable)}
	}
	for _, class := range classes {
		if class.multiRegion() {
			p.shared[class] = newSlots(class)
		}
	}
	for i := range permanentKeys {
		p.shared[MovingPrimary][i].permanent = true
	}
	return p
}

func newSlots(c Class) (slots []*slot) {
	for i := range slotsOf(c) {
		slots = append(slots, &slot{class: c, account: accountOf(c, i)})
	}
	return slots
}

// in returns the slots of all keys that a Region can have.
func (p *keyPool) in(region string) (slots []*slot) {
	for _, class := range classes {
		slots = append(slots, p.regions[region][class]...)
		slots = append(slots, p.shared[class]...)
	}
	for _, s := range p.planned {
		if s.key != nil {
			slots = append(slots, s)
		}
	}
	return slots
}

// permanentKeys is the number of multi-Region keys that are never replaced, because the Decrypt
// availability probes use them for the whole run.
const permanentKeys = 3

// at returns the key slot that a step targets.
func (p *keyPool) at(s Step) *slot {
	if !s.Class.multiRegion() {
		return p.regions[s.Region][s.Class][s.Slot]
	}
	return p.shared[s.Class][s.Slot]
}
