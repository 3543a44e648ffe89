package handover

import (
	"slices"
	"testing"
)

// failUntilHandover returns the next successor, and the number of failed checks that it took.
func failUntilHandover(p *Policy, term uint64, candidates ...string) (successor string, checks int) {
	for successor == "" && checks < 1000 {
		successor = p.Fail(term, candidates)
		checks++
	}
	return successor, checks
}

func TestHandoversRotateAndBackOff(t *testing.T) {
	p := &Policy{Self: "c", Checks: 6}
	var successors []string
	var waits []int
	for range 5 {
		successor, checks := failUntilHandover(p, 1, "e", "a", "d", "b")
		successors = append(successors, successor)
		waits = append(waits, checks)
	}
	if want := []string{"d", "e", "a", "b", "d"}; !slices.Equal(successors, want) {
		t.Errorf("the successors are %v, want %v", successors, want)
	}
	if want := []int{6, 12, 24, 48, 48}; !slices.Equal(waits, want) {
		t.Errorf("the handovers took %v checks, want %v", waits, want)
	}

	p.Fail(1, nil)
	p.Pass()
	if _, checks := failUntilHandover(p, 1, "a"); checks != 6 {
		t.Errorf("after a passed check, a handover took %d checks, want 6", checks)
	}
}

func TestNewTermRestartsCountButKeepsBackoff(t *testing.T) {
	p := &Policy{Self: "a", Checks: 6}
	failUntilHandover(p, 1, "b")
	p.Fail(1, nil)
	if _, checks := failUntilHandover(p, 2, "b"); checks != 12 {
		t.Errorf("the handover took %d checks, want 12", checks)
	}
}

func TestNoHandoverWithoutCandidate(t *testing.T) {
	if successor, _ := failUntilHandover(&Policy{Self: "a", Checks: 6}, 1); successor != "" {
		t.Errorf("got the successor %q, want none", successor)
	}
}
