package kmstest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/meridian-kms/meridian/cluster/frontdoor"
)

// CheckConsistency records the requests that pass through the gateway while block runs. It then ends the faults
// and settings that were set through k, waits for convergence, and checks the recording as `meridian check` does,
// even if block has failed the test.
//
// A violation fails the test, with the paths of the recording and an HTML report. So does a check that is undecided
// or judged nothing, or Regions that do not converge. CheckConsistency requires [Init].
func (k *KMS) CheckConsistency(block func()) {
	k.t.Helper()
	server, err := frontdoor.FetchOverviewAt(k.t.Context(), k.URL)
	OK(k.t, err)
	if _, err := os.Stat(server.Folder); err != nil {
		k.t.Fatal("CheckConsistency needs the server's data directory: use the option kmstest.Nodes(3)")
	}

	dir, err := os.MkdirTemp("", "meridian-check-") // unlike t.TempDir, it can outlive the test
	OK(k.t, err)
	record := func(verb string) error {
		_, err := runCommand(k.t.Output(), "record", verb, filepath.Join(dir, "run.jsonl"), "--data", server.Folder)
		return err
	}
	if err := record("start"); err != nil {
		k.t.Fatal(errors.Join(err, os.RemoveAll(dir)))
	}

	defer func() {
		k.t.Helper()
		healErr := k.undo(func(fault) bool { return true })
		if healErr != nil {
			healErr = fmt.Errorf("cannot end the test's faults: %w", healErr)
		}
		err := record("finish")
		if err == nil {
			err = os.RemoveAll(dir)
		}
		if err := errors.Join(healErr, err); err != nil {
			k.t.Errorf("the consistency check failed: %v", err) // Fatal would swallow a panic in block
		}
	}()
	block()
}
