package stack

import "sync"

// maxRemembered is the number of most recently stored entries that a memo is guaranteed to keep.
const maxRemembered = 50_000

// A memo is a map of bounded size for facts that the backend does not store. The zero value is empty,
// and it is safe for concurrent use.
type memo[V any] struct {
	mu sync.Mutex
	// When recent is full, it replaces older.
	recent, older map[string]V
}

func (m *memo[V]) get(key string) (V, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if v, ok := m.recent[key]; ok {
		return v, true
	}
	v, ok := m.older[key]
	return v, ok
}

func (m *memo[V]) put(key string, v V) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.recent == nil || len(m.recent) >= maxRemembered {
		m.older = m.recent
		m.recent = map[string]V{}
	}
	m.recent[key] = v
}

func (m *memo[V]) delete(key string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.recent, key)
	delete(m.older, key)
}
