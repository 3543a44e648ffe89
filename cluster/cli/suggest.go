package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/meridian-kms/meridian/internal/shellquote"
)

// commandPrefix returns the shell words that run this binary against this cluster, including
// --endpoint or --data if needed.
func (a *app) commandPrefix() string {
	if a.endpoint != "" {
		return a.executable() + " --endpoint " + shellquote.Join(a.endpoint)
	}
	if t := a.target.Load(); t != nil && t.inParent { // `up` and `down` would not find it
		return a.executable() + " --data " + shellquote.Join(t.dir)
	}
	if !a.namesDataDir() {
		return a.executable()
	}
	return a.executable() + " --data " + shellquote.Join(a.data)
}

// executable returns "meridian" if PATH resolves that name to this binary, and otherwise the
// binary's quoted path.
func (a *app) executable() string {
	const name = "meridian"
	self, err := os.Executable()
	if found, lookErr := exec.LookPath(name); err == nil && (lookErr != nil || !sameFile(found, self)) {
		return shellquote.Join(self)
	}
	return name
}

// expandCommands rewrites the commands quoted in a message, such as `meridian heal`, with
// commandPrefix, so that the user can paste them into a shell.
func (a *app) expandCommands(text string) string {
	return quotedCommand.ReplaceAllStringFunc(text, func(c string) string {
		program := a.commandPrefix()
		namesTarget := strings.Contains(c, "--data ") || strings.Contains(c, "--endpoint ")
		name, _, _ := strings.Cut(strings.Trim(strings.TrimPrefix(c, "`meridian "), "`"), " ")
		rejectsData := name == "chaos" && !strings.Contains(c, "--running")
		if namesTarget || rejectsData || (a.endpoint != "" && !a.traitsOf(name).acceptsEndpoint) {
			program = a.executable()
		}
		return "`" + program + strings.TrimPrefix(c, "`meridian")
	})
}

// quotedCommand matches a meridian command in backquotes.
var quotedCommand = regexp.MustCompile("`meridian [^`]+`")

func sameFile(a, b string) bool {
	a, _ = filepath.EvalSymlinks(a)
	b, _ = filepath.EvalSymlinks(b)
	return a == b
}
