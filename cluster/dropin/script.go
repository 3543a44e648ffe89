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
	"syscall"
	"time"
)

// awslocal stands in for LocalStack's wrapper of the AWS CLI.
const awslocal = "#!/bin/sh\nexec aws --endpoint-url \"$AWS_ENDPOINT_URL\" \"$@\"\n"

var errCRLF = errors.New("the script has Windows (CRLF) line endings: convert them to LF, " +
	"and add `*.sh text eol=lf` to .gitattributes so that Git keeps them")

// run runs one LocalStack init script, with env added to the process environment. It chooses an
// interpreter where needed, puts a temporary awslocal command on the PATH if none is installed, and adds
// advice to the errors of common mistakes.
func (s *Stages) run(ctx context.Context, path string, env [][2]string) error {
	text, _ := os.ReadFile(path) // running the script reports the error
	firstLine, _, _ := bytes.Cut(text, []byte("\n"))
	hasInterpreter := bytes.HasPrefix(firstLine, []byte("#!"))
	crlf := (hasInterpreter || filepath.Ext(path) == ".sh") && bytes.HasSuffix(firstLine, []byte("\r"))
	_, lookErr := exec.LookPath(path)
	executable := lookErr == nil
	runsItself := executable && hasInterpreter && !crlf

	cmd := exec.CommandContext(ctx, path)
	switch {
	case filepath.Ext(path) == ".py" && !runsItself:
		cmd = exec.CommandContext(ctx, "python3", path)
	case crlf: // a shell would take each carriage return as part of the line's last argument
		return errCRLF
	case filepath.Dir(path) == s.oldDir: // LocalStack's legacy directory: bash sourced these, even without a #! line
		cmd = exec.CommandContext(ctx, "bash", path)
	}
	cmd.Env = os.Environ()
	for _, v := range env {
		cmd.Env = append(cmd.Env, v[0]+"="+v[1])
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
	switch err := cmd.Run(); {
	case err == nil, errors.Is(err, exec.ErrWaitDelay):
		return nil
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
