package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/cluster/operate"
)

// ownerPollInterval is how often --exit-with checks that the process still runs.
const ownerPollInterval = 250 * time.Millisecond

// exitWith returns a child of ctx that is canceled when the process pid ends. A pid of 0 names no
// process.
//
// It polls, because the alternatives are inexact. A pipe stays open in the owner's forked children,
// and Linux's parent death signal is sent when the thread that started the server ends.
func exitWith(ctx context.Context, pid int32) (context.Context, context.CancelFunc, error) {
	if pid == 0 {
		return ctx, func() {}, nil
	}
	owner := int(pid)
	isParent := os.Getppid() == owner
	running := func() bool {
		if isParent { // this also detects a parent that is a zombie
			return os.Getppid() == owner
		}
		return !errors.Is(syscall.Kill(owner, 0), syscall.ESRCH) && !isZombie(owner)
	}
	if !running() {
		return nil, nil, fmt.Errorf("%w: invalid --exit-with: no running process has the ID %d", operate.ErrUsage, pid)
	}

	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for running() {
			select {
			case <-ctx.Done():
				return
			case <-time.After(ownerPollInterval):
			}
		}
	}()
	return ctx, cancel, nil
}

// isZombie reports whether Linux shows that a process has ended, although its parent has not reaped it.
func isZombie(pid int) bool {
	file, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // an unreadable file is no evidence
	status := string(file)
	return strings.Contains(status, "\nState:\tZ") && strings.Contains(status, "\nThreads:\t1\n")
}
