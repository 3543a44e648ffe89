package dropin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// awslocal stands in for LocalStack's wrapper of the AWS CLI.
const awslocal = "#!/bin/sh\nexec aws --endpoint-url \"$AWS_ENDPOINT_URL\" \"$@\"\n"

var errCRLF = errors.New("the script has Windows (CRLF) line endings: convert them to LF, " +
	"and add `*.sh text eol=lf` to .gitattributes so that Git keeps them")

// run runs one init script, with env added to the process environment. It chooses an
// interpreter where needed, and adds advice to the errors of common mistakes. Scripts often call awslocal,
// LocalStack's wrapper of the AWS CLI, so a temporary substitute is put on the PATH if it is not installed.
func (s *Stages) run(ctx context.Context, path string, env [][2]string) error {
	text, _ := os.ReadFile(path) // running the script reports the error
	cmd, err := s.scriptCommand(ctx, path, text)
	if err != nil {
		return err
	}
	if isUnder(path, s.flociDir) { // floci runs a script in its own directory
		cmd.Dir = filepath.Dir(path)
	}
	cmd.Env = append(cmd.Environ(), "MINISTACK_INIT_SCRIPT_DIR="+filepath.Dir(path), "MINISTACK_INIT_SCRIPT_PATH="+path)
	for _, v := range env {
		name, value := v[0], v[1]
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	if _, err := exec.LookPath("awslocal"); err != nil {
		if bin, err := os.MkdirTemp("", "meridian-init"); err == nil { // fails on a read-only file system
			defer os.RemoveAll(bin)
			if err := os.WriteFile(filepath.Join(bin, "awslocal"), []byte(awslocal), 0o700); err != nil {
				return err
			}
			cmd.Env = append(cmd.Env, "PATH="+os.Getenv("PATH")+string(os.PathListSeparator)+bin)
		}
	}
	cmd.Stdout = cmp.Or[io.Writer](s.Output, os.Stderr)
	cmd.Stderr = cmd.Stdout
	cmd.WaitDelay = time.Second // a background process may keep the output open
	err = cmd.Run()
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return nil
	}
	return withScriptAdvice(err, path, text)
}

// scriptCommand returns the command that runs the init script at path, whose content is text. A script is
// executed directly, unless it is *.py or *.sh and cannot run by itself, or is *.sh in the legacy or floci's
// directory. The emulators pass those to a shell that has bash's extensions, regardless of their #! line.
// Except in Python, Windows (CRLF) line endings are an error if the script is named *.sh or has a #! line.
func (s *Stages) scriptCommand(ctx context.Context, path string, text []byte) (*exec.Cmd, error) {
	firstLine, _, _ := bytes.Cut(text, []byte("\n"))
	hasShebang := bytes.HasPrefix(firstLine, []byte("#!"))
	crlf := bytes.HasSuffix(firstLine, []byte("\r"))
	_, lookErr := exec.LookPath(path)
	executable := lookErr == nil
	runsItself := executable && hasShebang && !crlf // a carriage return would become part of the #! line

	switch ext := filepath.Ext(path); {
	case ext == ".py" && !runsItself:
		return exec.CommandContext(ctx, "python3", path), nil
	case crlf && (hasShebang || ext == ".sh"): // a shell would append a carriage return to each line's last word
		return nil, errCRLF
	case ext == ".sh" && (!runsItself || isUnder(path, s.oldDir) || isUnder(path, s.flociDir)):
		return exec.CommandContext(ctx, "bash", path), nil
	}
	return exec.CommandContext(ctx, path), nil
}

func isUnder(path, dir string) bool { return dir != "" && strings.HasPrefix(path, dir+"/") }

// withScriptAdvice adds the likely fix to err, the failure of the script at path, whose content is text.
func withScriptAdvice(err error, path string, text []byte) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: the interpreter named in the script's #! line is not installed", err)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: make the script executable with chmod +x", err)
	case errors.Is(err, syscall.ENOEXEC):
		return fmt.Errorf("%w: the script must begin with a line such as #!/bin/bash, without a byte order mark", err)
	case filepath.Ext(path) == ".sh" && bytes.Contains(text, []byte("\r\n")):
		return fmt.Errorf("%w: %w", err, errCRLF)
	default:
		return err
	}
}
