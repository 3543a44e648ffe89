package kmstest_test

import (
	"testing"

	"go.uber.org/goleak"
)

// TestMain fails the run if a test leaks goroutines.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
