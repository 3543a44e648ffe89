package view

import (
	"cmp"
	"strings"

	"github.com/meridian-kms/meridian/internal/shellquote"
)

// rootKeyAdvice returns the advice for an interrupted change of the root key provider.
func (s *Status) rootKeyAdvice() []Advice {
	if len(s.UnconvertedRootKeys) == 0 {
		return nil
	}
	a := Advice{
		About: "root keys",
		Problem: "a change of their provider was interrupted, and has not reached " +
			strings.Join(s.UnconvertedRootKeys, ", "),
		Next: "up --detach " + shellquote.Join("--root-key", cmp.Or(s.RootKeyProvider, "file")),
	}
	if s.SupervisorPID != 0 {
		a.Next, a.FollowUp = "down", a.Next
	}
	return []Advice{a}
}
