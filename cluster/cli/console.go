package cli

import (
	"context"
	"errors"
	"io/fs"
	"net/http"
	"os"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/study/console"
	"github.com/meridian-kms/meridian/internal/shellquote"
)

// consolePath is where the gateway serves the console.
const consolePath = "/_meridian/"

func (a *app) console() *cobra.Command {
	return a.declare(traits{readOnly: true, acceptsEndpoint: true, handlesSignal: true}, &cobra.Command{
		Use:   "console",
		Short: "Print the URL of the web console",
		Long: `Prints the URL of the web console, which shows the cluster's events and pending replication and
can inject and heal faults.

If the cluster rejects the development access keys, the console needs the access code in the URL,
which is valid for up to 12 hours. Keep it secret: it grants full administrative access.
The code is in the data directory, so over HTTP the command prints the URL without it.`,
		Example: `  meridian console`,
		Args:    exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			address, err := a.consoleURL(cmd.Context())
			if err != nil {
				return err
			}
			return a.showLine(struct {
				Address string `json:"address"`
			}{address}, address+"\n")
		},
	})
}

func (a *app) consoleURL(ctx context.Context) (string, error) {
	t, err := a.findTarget(ctx)
	if err != nil {
		return "", err
	}
	if t.remote != nil {
		anonymous := *t.remote
		anonymous.AccessCode = ""
		err := anonymous.Do(ctx, http.MethodGet, "/summary", nil, nil)
		if e, ok := errors.AsType[*controlapi.Error](err); ok && e.Status == http.StatusUnauthorized {
			a.note("the console asks for an access code: run `meridian console --data %s` on the server's machine "+
				"to print it", shellquote.Join(t.overview.Dir))
		}
		return t.remote.URL + consolePath, nil
	}
	c, err := a.client()
	if err != nil {
		return "", err
	}
	address := "http://" + c.Layout.Addr(c.Layout.Port) + consolePath
	// Scripts take the code from the URL whenever there is an identity file, even if nothing asks for it.
	_, err = os.Stat(c.Dir.IdentityFile())
	if errors.Is(err, fs.ErrNotExist) && console.AllowsAnonymous(c) {
		return address, nil
	}
	code, err := controlapi.IssueAccessCode(c.Dir)
	return address + "#code=" + code, err
}
