package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/study/console"
)

// runFunc is the type of [cobra.Command.RunE].
type runFunc = func(cmd *cobra.Command, args []string) error

// with returns a runFunc that opens a cluster or client and passes it to do.
func with[C any](open func() (C, error), do func(context.Context, C, []string) error) runFunc {
	return func(cmd *cobra.Command, args []string) error {
		c, err := open()
		if err != nil {
			return err
		}
		return do(cmd.Context(), c, args)
	}
}

// open opens the target's data directory for administration, including starting and stopping its
// processes.
func (a *app) open() (*operate.Cluster, error) {
	p, err := process.ThisProgram()
	if err != nil {
		return nil, err
	}
	dir, err := a.requireDataDir()
	if err != nil {
		return nil, err
	}
	c, err := operate.Open(dir, p, a.note)
	if err != nil {
		return nil, err
	}
	if p, _ := process.Supervisor(c.Dir).Find(); p.WholeCluster {
		c.Program.Runner = console.NodeRunner(c.Client())
	}
	return c, nil
}

// client opens the target's data directory for queries.
func (a *app) client() (*client.Client, error) {
	dir, err := a.requireDataDir()
	if err != nil {
		return nil, err
	}
	return client.Open(dir, a.note)
}

// openPartial is like client, but also accepts the data directory of a machine that joined the
// cluster, which holds only one node.
func (a *app) openPartial() (*client.Client, error) { return client.OpenAny(a.dataDir(), a.note) }

var (
	errNoGateway = errors.New("the cluster's gateway is not running: start it with `meridian up --detach`")

	errGatewayUnreachable = errors.New("the cluster's gateway is running, but cannot be reached from here: " +
		"it is starting or stopping, or listens in another network namespace, such as a container's")
)

// hiddenServerError is errNoGateway for a stopped cluster whose address another Meridian server has taken.
type hiddenServerError struct{ dir, address string }

func (e hiddenServerError) Error() string {
	return fmt.Sprintf("the gateway is not running, and the cluster in %s hides the Meridian server on its port: "+
		"to use that server, add --endpoint http://%s", e.dir, e.address)
}

func (hiddenServerError) Unwrap() error { return errNoGateway }

// controlAPI returns a client for the target's control API. It returns errNoGateway if the target
// is a data directory whose gateway is down.
func (a *app) controlAPI(ctx context.Context) (*controlapi.Client, error) {
	t, err := a.findTarget(ctx)
	if err != nil {
		return nil, err
	}
	if t.remote != nil {
		return t.remote, nil
	}
	c, err := client.Open(t.dir, a.note)
	if err != nil {
		return nil, err
	}
	return controlClient(ctx, c)
}

// controlClient returns a client for the control API of c's gateway. It checks the cluster ID
// first, because another cluster may be using the port of a stopped one.
func controlClient(ctx context.Context, c *client.Client) (*controlapi.Client, error) {
	if p, _ := process.Gateway(c.Dir).Find(); p.Paused {
		return nil, fmt.Errorf("the gateway is not responding, because process %d is suspended: see `meridian status`",
			p.PID)
	}
	o, err := gateway.FetchOverview(ctx, c)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED), err == nil && o.ClusterID != c.Layout.ID:
		if process.Gateway(c.Dir).Alive() {
			return nil, errGatewayUnreachable
		}
		if o.ClusterID != "" {
			return nil, hiddenServerError{string(c.Dir), c.Layout.Addr(c.Layout.Port)}
		}
		return nil, errNoGateway
	case err != nil:
		return nil, err
	}
	return controlapi.ForCluster(c)
}

// withControl is like with for a command that uses the control API.
func (a *app) withControl(do func(context.Context, *controlapi.Client, []string) error) runFunc {
	return func(cmd *cobra.Command, args []string) error {
		api, err := a.controlAPI(cmd.Context())
		if err != nil {
			return err
		}
		return do(cmd.Context(), api, args)
	}
}

// classifyAPIError gives an error of the control API the exit code that it has without HTTP. It is
// applied to the result of every command.
func classifyAPIError(err error) error {
	e, ok := errors.AsType[*controlapi.Error](err)
	if !ok || errors.Is(err, operate.ErrUsage) || errors.Is(err, operate.ErrUnknown) {
		return err
	}
	switch e.Status {
	case http.StatusBadRequest:
		return fmt.Errorf("%w: %w", operate.ErrUsage, err)
	case http.StatusGatewayTimeout:
		text := strings.TrimPrefix(err.Error(), operate.ErrUnknown.Error()+": ")
		return fmt.Errorf("%w: %s", operate.ErrUnknown, text)
	case http.StatusUnauthorized:
		return errors.New("the server requires a valid access code: run \"meridian console\" on its machine, " +
			"and set MERIDIAN_ACCESS_CODE to the code in the URL")
	}
	return err
}
