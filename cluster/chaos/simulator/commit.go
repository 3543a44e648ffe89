package simulator

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
)

// CommitFlag makes the worker print the commit that it was built from, and exit.
const CommitFlag = "--commit"

// CommitWarning returns a warning unless the worker was built from the given commit. The worker contains its own
// copy of the server, so its results say nothing about the code of another commit.
func (r Runner) CommitWarning(ctx context.Context, commit string) string {
	output, err := exec.CommandContext(ctx, r.Worker, CommitFlag).Output()
	builtFrom := strings.TrimSpace(string(output))
	if err != nil || builtFrom == "" {
		builtFrom = "an unknown commit"
	}
	if builtFrom == commit {
		return ""
	}
	return fmt.Sprintf("the simulator %s was built from %s, but this program from commit %s. "+
		"The results describe the simulator's code; run `make build simulator` to rebuild both",
		r.Worker, builtFrom, commit)
}
