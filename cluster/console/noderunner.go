package console

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/console/page"
	"github.com/meridian-kms/meridian/cluster/process"
)

// remoteRunner starts and stops nodes through the console API of the process that hosts them.
type remoteRunner struct{ cluster *client.Client }

// NodeRunner returns a runner that starts and stops the nodes of a single-process cluster from
// another process.
func NodeRunner(c *client.Client) process.Keeper { return remoteRunner{c} }

func (k remoteRunner) StartNode(ctx context.Context, name string) error {
	return k.act(ctx, "start", name)
}

func (k remoteRunner) EndNode(ctx context.Context, name string, _ bool) error {
	return k.act(ctx, "kill", name)
}

func (k remoteRunner) act(ctx context.Context, do, node string) error {
	code, err := Code(k.cluster.Dir)
	if err != nil {
		return err
	}
	body, err := json.Marshal(page.Action{Do: do, At: []string{node}})
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+k.cluster.File.Addr(k.cluster.File.Port)+Path+"act", bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set(Header, code)
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return fmt.Errorf("%w: %s node %s: %w", client.ErrUnknown, do, node, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		return nil
	}
	var failure struct{ Error string }
	if err := json.NewDecoder(io.LimitReader(resp.Body, page.MaxBody)).Decode(&failure); err != nil {
		return fmt.Errorf("%s node %s: the front door responded with %s", do, node, resp.Status)
	}
	return errors.New(failure.Error)
}
