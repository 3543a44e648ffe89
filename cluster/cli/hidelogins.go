package cli

import (
	"context"
	"encoding/json"
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/logins"
)

// hideLogins builds the helper process of the test libraries for Python and Node.js.
func (a *app) hideLogins() *cobra.Command {
	return &cobra.Command{
		Use:   "hide-logins",
		Short: "Compute the environment that hides a test's AWS logins (internal)",
		Long: `A test library starts this process. For each JSON description of an environment on standard input,
it prints a line with the variables to change. It removes its temporary files when the input ends,
and so also if the test is killed.`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			a.outliveReaders()
			return serveLoginChanges(cmd.Context(), cmd.InOrStdin(), a.rawOut)
		},
	}
}

// serveLoginChanges responds to each [logins.Process] in input, until that ends or ctx is canceled.
func serveLoginChanges(ctx context.Context, input io.Reader, output io.Writer) (err error) {
	var hider logins.Hider
	defer func() { err = errors.Join(err, hider.Close()) }()

	// A read from standard input cannot be interrupted, but one from this pipe can.
	r, w := io.Pipe()
	defer r.Close()
	go func() {
		_, err := io.Copy(w, input)
		w.CloseWithError(err)
	}()
	stop := context.AfterFunc(ctx, func() { w.Close() })
	defer stop()

	requests := json.NewDecoder(r)
	for requests.More() {
		var p logins.Process
		if err := requests.Decode(&p); err != nil {
			return err
		}
		changes, err := hider.Changes(ctx, p)
		if err != nil {
			return err
		}
		if err := json.NewEncoder(output).Encode(changes); err != nil {
			return err
		}
	}
	return nil
}
