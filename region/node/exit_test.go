package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// TestClassifyFatal checks the exit code and the advice for each kind of fatal error.
func TestClassifyFatal(t *testing.T) {
	c := &Config{Node: layout.Node{Name: "us-east-1/1"}}
	for _, end := range []struct {
		err    error
		code   int
		advice string
	}{
		{errors.New("checksum mismatch"), adminapi.ExitFatal, "`meridian status`"},
		{errors.New("input/output error"), adminapi.ExitFatal, "repair or remount the disk"},
		{errors.New("no space left on device"), adminapi.ExitFatal, "make room"},
		{statedb.ErrDiverged, adminapi.ExitDiverged, "`meridian verify`"},
		{format.ErrNewer, adminapi.ExitOutdated, "nothing is wrong with its files"},
	} {
		if code, _, advice := c.classifyFatal(fmt.Errorf("it: %w", end.err)); code != end.code || !strings.Contains(advice, end.advice) {
			t.Errorf("%v: code %d, %s", end.err, code, advice)
		}
	}
}

// TestExitReportTimeout checks that exit waits for the error report, but only up to
// exitReportTimeout.
func TestExitReportTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ends := make(chan int, 2)
		runExit := func(takes time.Duration) {
			exit(func(code int) { ends <- code }, adminapi.ExitDiverged, func() { time.Sleep(takes) })
		}
		for takes, most := range map[time.Duration]time.Duration{time.Second: time.Second, time.Hour: exitReportTimeout} {
			start := time.Now()
			go runExit(takes)
			if code, after := <-ends, time.Since(start); code != adminapi.ExitDiverged || after != most {
				t.Errorf("report took %v; exited with code %d after %v", takes, code, after)
			}
			<-ends // the fake exit function returns, so it is called twice
		}
	})
}

// Under `serve`, the gateway exits with the node, so starting only the node would not bring the service back.
func TestFullDiskAdviceUnderServe(t *testing.T) {
	c := &Config{Node: layout.Node{Name: "us-east-1/1"}, Machine: Machine{Colocated: true}}
	if _, _, advice := c.classifyFatal(errors.New("no space left on device")); !strings.Contains(advice, "`meridian serve`") {
		t.Errorf("the advice is %q, want `meridian serve`", advice)
	}
}
