package page

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"runtime"
	"strconv"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/cluster/internal/view/plain"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/virtual"
)

// Limits on one run of a scenario from the editor.
const (
	draftTimeout   = time.Minute
	maxDraftOutput = 1 << 20 // bytes of transcript, which bounds the size of the report
)

// draftResult is the response to the editor: either syntax errors or the report of a run.
type draftResult struct {
	Errors []syntaxError    `json:"errors,omitempty"`
	Report *scenario.Report `json:"report,omitempty"`
	// OwnChoices marks the events of the report's diagrams that are not known of AWS.
	OwnChoices map[logevent.Type]string `json:"ownChoices,omitempty"`
}

// syntaxError is one problem in a scenario's text.
type syntaxError struct {
	Line    int    `json:"line,omitempty"` // 0 if the problem concerns the whole text
	Message string `json:"message"`
}

// runDraft parses and runs the scenario in the request. It uses a new simulation, so a scenario cannot
// affect the cluster that the console shows. Errors in the scenario are returned in the result. The run
// stops at a time limit or an output limit.
func (h *Handler) runDraft(ctx context.Context, body io.Reader) (*draftResult, error) {
	draft, err := decodeBody[struct{ Text string }](body)
	if err != nil {
		return nil, err
	}
	s, err := scenario.Parse("draft", draft.Text)
	if err != nil {
		return &draftResult{Errors: syntaxErrors(err)}, nil
	}
	if !h.draftMu.TryLock() {
		return nil, errors.New("another scenario from the editor is still running: try again when it has finished")
	}
	defer h.draftMu.Unlock()
	backend, err := virtual.New(virtual.Options{Seed: 1, Regions: s.Regions, Nodes: s.Nodes})
	if err != nil {
		return &draftResult{Errors: []syntaxError{{Message: err.Error()}}}, nil
	}
	tooSlow := fmt.Errorf("the editor's time limit is %.0f seconds", draftTimeout.Seconds())
	ctx, cancel := context.WithTimeoutCause(ctx, draftTimeout, tooSlow)
	defer cancel()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	output := &outputLimit{stop: stop} // cancels ctx once the scenario has written too much
	// WebAssembly has no preemption, so yieldingContext yields at each poll to let the timeout fire.
	report := scenario.Run(yieldingContext{ctx}, s, backend, output, scenario.Options{Responses: true})
	if report.Verdict == scenario.Stopped {
		report.Reason += fmt.Sprintf(": %v; use `meridian scenario run` instead", context.Cause(ctx))
	}
	return &draftResult{Report: &report, OwnChoices: plain.OwnChoices()}, backend.Close()
}

// syntaxErrors splits an error from scenario.Parse, which has one problem per line of text.
func syntaxErrors(err error) (all []syntaxError) {
	problem := regexp.MustCompile(`(?m)^scenario draft: (?:line (\d+): )?(.*)$`)
	for _, m := range problem.FindAllStringSubmatch(err.Error(), -1) {
		line, _ := strconv.Atoi(m[1]) // 0 if absent
		all = append(all, syntaxError{line, m[2]})
	}
	return all
}

// outputLimit discards a transcript and stops the run when it exceeds maxDraftOutput.
type outputLimit struct {
	written int
	stop    context.CancelCauseFunc
}

func (l *outputLimit) Write(p []byte) (int, error) {
	if l.written += len(p); l.written > maxDraftOutput {
		l.stop(fmt.Errorf("the editor's output limit is %d MiB", maxDraftOutput>>20))
	}
	return len(p), nil
}

// yieldingContext runs the scheduler whenever it is polled. WebAssembly has no preemption, so the
// timer behind a deadline would otherwise never fire while a simulation is computing.
type yieldingContext struct{ context.Context }

func (c yieldingContext) Err() error {
	if runtime.GOARCH == "wasm" {
		runtime.Gosched()
	}
	return c.Context.Err()
}
