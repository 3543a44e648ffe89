// Package advice marks the parts of an error's text that recommend a command on the cluster. A test's failure omits
// them, because the cluster and its data directory are gone when a person reads it.
package advice

import (
	"fmt"
	"regexp"
	"strings"
)

// RecordStopHint ends the note of the checker "converged" if the recording has nothing for it.
const RecordStopHint = "; end the recording with `meridian record stop --wait-converged`"

type advised struct {
	error
	parts []string
}

func (a *advised) Unwrap() error         { return a.error }
func (a *advised) AdviceParts() []string { return a.parts }

// Append adds the next step to err's message. It must begin with its own punctuation.
func Append(err error, nextStep string) error {
	return &advised{fmt.Errorf("%w%s", err, nextStep), []string{nextStep}}
}

// loggedAdvice matches the rest of a line from a clause with a command on a data directory.
var loggedAdvice = regexp.MustCompile("[:;] [^:;`\n]*`[^`\n]* --data .*")

// InLog marks the advice in an error that quotes the log of a process. A log has only text, and an earlier release may
// have written it.
func InLog(err error) error {
	return &advised{err, loggedAdvice.FindAllString(err.Error(), -1)}
}

// Parts returns the advice of every error in err's tree that has the method AdviceParts.
func Parts(err error) (parts []string) {
	if e, ok := err.(interface{ AdviceParts() []string }); ok {
		parts = append(parts, e.AdviceParts()...)
	}
	switch e := err.(type) {
	case interface{ Unwrap() error }:
		parts = append(parts, Parts(e.Unwrap())...)
	case interface{ Unwrap() []error }:
		for _, wrapped := range e.Unwrap() {
			parts = append(parts, Parts(wrapped)...)
		}
	}
	return parts
}

// Omit removes err's advice from a text that includes its message.
func Omit(text string, err error) string {
	for _, part := range Parts(err) {
		text = strings.Replace(text, part, "", 1)
	}
	return text
}

// commandClause matches a clause that recommends a command, up to the end of the clause. Only a few words may precede
// the command, or else the clause is a statement that mentions it.
var commandClause = regexp.MustCompile("(\\. Next)?[.:;,] [^.:;,`\n]{0,30}`[^`\n]*meridian'? [^`\n]*`[^;)\n]*")

// OmitCommands is like [Omit] for a text whose errors are no longer at hand, such as a verdict's.
func OmitCommands(text string) string { return commandClause.ReplaceAllString(text, "") }

// Reword returns an error that wraps err, and has text as its message.
func Reword(err error, text string) error { return reworded{err, text} }

type reworded struct {
	cause error
	text  string
}

func (r reworded) Error() string { return r.text }
func (r reworded) Unwrap() error { return r.cause }
