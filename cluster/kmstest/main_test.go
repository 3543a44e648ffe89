package kmstest_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/meridian-kms/meridian/cluster/cli"
	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// TestMain fails the run if a test leaks goroutines.
func TestMain(m *testing.M) {
	kmstest.Init(cli.Run)
	goleak.VerifyTestMain(m)
}
