package kmstest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/advice"
)

// A Verdict is the result of one checker.
type Verdict struct {
	Judge     string // the checker's name, such as "linearizable"
	Checked   int    // how many requests it examined
	Violation string // empty if it found none
	Undecided string // why it was inconclusive, if it was
	Notes     []string
	Coverage  *Coverage // of all checkers together; only the first verdict has it

	Writes []WriteCount // for each write operation; only the verdict "logged" has them
}

// A WriteCount says how many writes of one operation were compared with the event logs.
type WriteCount struct {
	Operation    string
	Acknowledged int
	DuringFault  int // of the acknowledged ones
	Judged       int // of the acknowledged ones
}

// Coverage says how many responses the checkers compared with their model.
type Coverage struct {
	Answered int // the requests whose outcome is known
	Judged   int
	Bypassed int      // the requests that were not recorded, such as those from [KMS.NodeConfig]
	Caveats  []string // which state of the keys was not judged
}

// CheckConsistency records the requests that pass through the gateway while block runs. It then ends the faults
// and settings that were set through k, waits for convergence, and checks the recording as `meridian check` does,
// even if block has failed the test.
//
// A violation fails the test. So does a node that stops by itself, a check that is undecided or judged nothing, or
// Regions that do not converge. If the test has failed for any reason, its output names the recording, an HTML report
// and the nodes' logs, which are kept. CheckConsistency requires [Init].
func (k *KMS) CheckConsistency(block func()) {
	k.t.Helper()
	server, err := gateway.FetchOverviewAt(k.t.Context(), k.URL)
	OK(k.t, err)
	if _, err := os.Stat(server.Dir); err != nil {
		k.t.Fatal("CheckConsistency needs the server's data directory: use the option kmstest.Nodes(3)")
	}

	dir, err := os.MkdirTemp("", "meridian-check-") // unlike t.TempDir, it can outlive the test
	OK(k.t, err)
	file := filepath.Join(dir, "run.jsonl")
	if _, err := runCommand(k.t.Output(), "record", "start", file, "--data", server.Dir); err != nil {
		k.t.Fatal(errors.Join(err, os.RemoveAll(dir)))
	}

	returned := false
	defer func() {
		k.t.Helper()
		evidence, err := k.finishRecording(server.Dir, file)
		panicked := !returned && !k.t.Skipped()
		keep := err != nil || panicked || k.t.Failed()
		if !keep {
			err = os.RemoveAll(dir)
		}
		if err != nil {
			k.t.Errorf("the consistency check failed: %v", err) // Fatal would swallow a panic in block
		}
		if keep {
			fmt.Fprint(k.t.Output(), evidence)
		}
	}()
	block()
	returned = true
}

// finishRecording ends the test's faults and checks the recording. If it passes, evidence names the files that
// were written. Otherwise the error does.
func (k *KMS) finishRecording(dataDir, file string) (evidence string, err error) {
	healErr := k.undo(func(fault) bool { return true })
	if healErr != nil {
		healErr = fmt.Errorf("cannot end the test's faults: %s", advice.Omit(healErr.Error(), healErr))
	}

	var messages strings.Builder
	verdictFile := file + ".verdicts"
	out, err := runCommand(&messages, "record", "finish", file, "--data", dataDir, "--keep", "--verdicts", verdictFile)
	if failure, ok := errors.AsType[*commandError](err); ok && failure.output != "" {
		err = errors.New(failure.output) // the reason comes first, not the exit status
	}
	fmt.Fprint(k.t.Output(), summarize(out))

	verdicts, _ := os.ReadFile(verdictFile) // missing if the checkers did not run, which err explains
	k.mu.Lock()
	defer k.mu.Unlock()
	k.verdicts = string(verdicts)
	return messages.String(), errors.Join(healErr, err, os.RemoveAll(verdictFile))
}

// summarize returns the end of the output of `record finish`: the coverage and the counts of writes.
func summarize(output string) string {
	start := strings.Index(output, "\njudged ") + 1
	if start == 0 {
		return ""
	}
	return output[start:]
}

// Verdicts returns the verdicts of the last [KMS.CheckConsistency], whether it passed or not.
func (k *KMS) Verdicts() (verdicts []Verdict) {
	k.t.Helper()
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.verdicts != "" {
		OK(k.t, json.Unmarshal([]byte(k.verdicts), &verdicts))
	}
	return verdicts
}
