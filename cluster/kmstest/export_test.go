package kmstest

import "testing"

// UndoInit imitates a TestMain that does not call Init, until the test ends.
func UndoInit(t *testing.T) {
	initialized = false
	t.Cleanup(func() { initialized = true })
}

// UserEnvironment returns the environment of meridian commands.
var UserEnvironment = userEnvironment
