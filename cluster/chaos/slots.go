package chaos

import (
	"slices"
	"sync"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
)

// Per-key limits on saved ciphertexts, saved grants and uses. A key is replaced after maxKeyUses
// requests, so that keys are also created under faults, and none reaches its quota of rotations.
const (
	maxBlobs   = 16
	maxGrants  = 16
	maxKeyUses = 150
)

// A slot holds a KMS key that all clients share. The key is replaced periodically.
type slot struct {
	class   Class
	account string // empty for the default account

	mu        sync.Mutex
	key       string
	primary   string // last known primary Region
	uses      int
	renewing  bool     // a client is creating the replacement key
	permanent bool     // the key is never replaced
	blobs     [][]byte // ciphertexts, signatures or MACs of signedMessage, or public keys
	grants    []grant
	wrapping  map[string]*kms.GetParametersForImportOutput // by Region
}

type grant struct{ key, id string }

// use counts one use of the slot's key. If renew is true, the caller must create a replacement key
// and call setKey.
func (s *slot) use() (key, primary string, renew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.uses++
	if s.key == "" || (s.uses >= maxKeyUses && !s.permanent) {
		renew = !s.renewing
		s.renewing = s.renewing || renew
	}
	return s.key, s.primary, renew
}

// setKey completes a key renewal. An empty key means that creation failed; the old key stays until
// a later attempt.
func (s *slot) setKey(key, primary string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.renewing = false
	if key != "" {
		s.key = key
		s.primary = primary
		s.uses = 0
		s.blobs = nil
		s.wrapping = map[string]*kms.GetParametersForImportOutput{}
	}
}

// markDeleted schedules the slot for renewal if it still holds the deleted key.
func (s *slot) markDeleted(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.key == key {
		s.uses = maxKeyUses
	}
}

// observePrimary updates the slot's primary Region from a DescribeKey response.
func (s *slot) observePrimary(m *types.KeyMetadata) {
	if m.MultiRegionConfiguration == nil || m.MultiRegionConfiguration.PrimaryKey == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if *m.KeyId == s.key {
		s.primary = *m.MultiRegionConfiguration.PrimaryKey.Region
	}
}

// addCiphertext saves a ciphertext for later Decrypt requests, evicting the oldest if the slot is
// full.
func (s *slot) addCiphertext(key string, blob []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.key != key {
		return
	}
	if len(s.blobs) == maxBlobs {
		s.blobs = s.blobs[1:]
	}
	s.blobs = append(s.blobs, blob)
}

// blob returns the saved ciphertext selected by pick, or nil if there are none.
func (s *slot) blob(pick int) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.blobs) == 0 {
		return nil
	}
	return s.blobs[pick%len(s.blobs)]
}

func (s *slot) addGrant(g grant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.grants) == maxGrants {
		s.grants = s.grants[1:]
	}
	s.grants = append(s.grants, g)
}

func (s *slot) grant(pick int) (grant, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.grants) == 0 {
		return grant{}, false
	}
	return s.grants[pick%len(s.grants)], true
}

func (s *slot) forgetGrant(g grant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.grants = slices.DeleteFunc(s.grants, func(saved grant) bool { return saved == g })
}

// importParameters returns the saved parameters for importing material into the key in a Region, or nil.
func (s *slot) importParameters(region string) *kms.GetParametersForImportOutput {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.wrapping[region]
}

func (s *slot) setImportParameters(key, region string, p *kms.GetParametersForImportOutput) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.key == key {
		s.wrapping[region] = p
	}
}

// keyPool holds the slots of all keys that the workload uses.
type keyPool struct {
	regions map[string]map[Class][]*slot
	shared  map[Class][]*slot
}

func newKeyPool(regions []string) *keyPool {
	p := &keyPool{regions: map[string]map[Class][]*slot{}, shared: map[Class][]*slot{}}
	for _, name := range regions {
		p.regions[name] = map[Class][]*slot{Local: newSlots(Local), Doomed: newSlots(Doomed)}
	}
	for _, class := range classes {
		if class.multiRegion() {
			p.shared[class] = newSlots(class)
		}
	}
	for i := range permanentKeys {
		p.shared[Mobile][i].permanent = true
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
