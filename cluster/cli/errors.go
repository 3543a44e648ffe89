package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/region/layout"
)

const (
	exitFailed  = 1
	exitUsage   = 2
	exitUnknown = 3
)

// errReported fails a command without printing a message, because the command's output already
// describes the failure.
var errReported = errors.New("see above")

// errInconclusive is like errReported, but gives exit code 3: the check neither passed nor failed.
var errInconclusive = fmt.Errorf("%w: %w", operate.ErrUnknown, errReported)

// message returns err's text without the ErrUsage or ErrUnknown prefix, which only selects the exit
// code.
func message(err error) string {
	text := err.Error()
	for _, kind := range []error{operate.ErrUsage, operate.ErrUnknown} {
		rest, hasPrefix := strings.CutPrefix(text, kind.Error()+": ")
		if hasPrefix && rest != "" && errors.Is(err, kind) {
			return rest
		}
	}
	return text
}

// diskAdvice returns the next step to append to an error that a full disk caused.
func diskAdvice(err error) string {
	if !layout.IsDiskFull(err) || strings.Contains(err.Error(), "make room") {
		return ""
	}
	return "; the disk is full: make room, then run the command again"
}

// unreachableError returns an error that names the Regions that did not respond, or nil if there
// are none.
func (a *app) unreachableError(unreachable []string) error {
	if len(unreachable) == 0 {
		return nil
	}
	if a.targetIsStopped() {
		return fmt.Errorf("%w: the cluster is not running: start it with `meridian up --detach`", operate.ErrUnknown)
	}
	return fmt.Errorf("%w: no response from %s: run `meridian status` for the cause and next steps",
		operate.ErrUnknown, strings.Join(unreachable, ", "))
}

// targetIsStopped reports whether the target is a data directory without a running process.
func (a *app) targetIsStopped() bool {
	dir, err := a.requireDataDir()
	if err != nil {
		return false
	}
	d, err := client.CanonicalDir(dir)
	return err == nil && process.CountAlive(d) == 0
}
