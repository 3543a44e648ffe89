package rules

import (
	"time"
)

// saveInterval limits how often a Set saves hit counts that decide nothing.
const saveInterval = 100 * time.Millisecond

// Saved is what a [Set] needs to continue in another process, after a crash.
type Saved struct {
	LastID int         `json:"lastId"`
	Rules  []SavedRule `json:"rules"`
}

// A SavedRule is a rule with its progress.
type SavedRule struct {
	Rule
	Skipped     int       `json:"skipped,omitempty"`
	Expires     time.Time `json:"expires,omitzero"`
	Conditional bool      `json:"conditional,omitempty"` // it is from [Set.AddWhile]
}

// Resume is like [Set.Start], but activates the saved rules instead of those at start. while returns the condition of
// a rule from [Set.AddWhile].
func (s *Set) Resume(initial []Rule, saved Saved, while func(Rule) func() bool) error {
	conditions := map[string]func() bool{}
	for _, r := range saved.Rules {
		if err := r.Validate(); err != nil {
			return err
		}
		if r.Conditional {
			conditions[r.ID] = while(r.Rule)
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.initial, s.lastID = initial, saved.LastID
	for _, r := range saved.Rules {
		s.activateLocked(r, conditions[r.ID])
	}
	return nil
}

func (s *Set) saveLocked() {
	if s.Save == nil {
		return
	}
	saved := Saved{LastID: s.lastID}
	for _, a := range s.active {
		saved.Rules = append(saved.Rules, SavedRule{
			Rule:        a.Rule,
			Skipped:     a.skipped,
			Expires:     a.expires,
			Conditional: a.while != nil,
		})
	}
	s.Save(saved)
	s.savedAt = time.Now()
}

// saveHit saves the set at once if the rule's count ends it, or if this hit is the proof that it has matched.
func (a *activeRule) saveHit() {
	if a.set.Save != nil && (a.Count > 0 || a.Hits == 1 || time.Since(a.set.savedAt) >= saveInterval) {
		a.set.saveLocked()
	}
}
