package chaos

import (
	"testing"

	"github.com/meridian-kms/meridian/cluster/kmstest"
)

func TestSecondStopOfANode(t *testing.T) {
	for text, want := range map[string]bool{
		"1s kill a/1 for 4s\n2s pause a/1 for 1s":  false,
		"1s kill a/1 for 4s\n2s pause a/1 for 9s":  false,
		"1s kill a/1 for 4s\n2s kill a/1 for 1s":   false,
		"1s pause a/1 for 4s\n2s pause a/1 for 1s": false,
		"1s kill a/1 for 4s\n2s kill a/1 for 9s":   true,
		"1s pause a/1 for 4s\n2s kill a/1 for 1s":  true,
		"1s kill a/1 for 4s\n2s pause a/2 for 1s":  true,
	} {
		schedule, err := ParseSchedule(text)
		kmstest.OK(t, err)
		s := stops{holds: map[string][]*Fault{}}
		s.hold(&schedule[0], schedule[0].Places)
		if _, acts := s.hold(&schedule[1], schedule[1].Places); acts != want {
			t.Errorf("%q: the second fault acts: %t, want %t", text, acts, want)
		}
	}
}
