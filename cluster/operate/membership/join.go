package membership

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

// Join presents token to a cluster's coordinator host, stores the node that it receives in dir, and
// returns the node's name. dir must be empty or absent, and stays that way if the token is
// rejected.
func Join(ctx context.Context, dir string, token trust.Token, req JoinRequest) (d layout.Dir, name string, err error) {
	if d, err = client.CanonicalDir(dir); err != nil {
		return d, "", err
	}
	err = datadir.Create(d, func(staged layout.Dir) error {
		got, err := requestJoin(ctx, token, req)
		if err != nil {
			return err
		}
		name = got.Node
		return staged.Install(got.Files)
	}, nil)
	if errors.Is(err, datadir.ErrExists) {
		err = occupiedError(d)
	}
	return d, name, err
}

// occupiedError returns the error for a join into d, which is in use. The token of an invitation works only once, so
// whoever repeats that join to restart the node needs another command.
func occupiedError(d layout.Dir) error {
	if name, err := datadir.JoinedNode(d); err == nil && name != "" {
		return fmt.Errorf("%w: %s already holds node %s: start it with `meridian node --name %[3]s`. "+
			"For a new node, choose another directory with --data", client.ErrUsage, d, name)
	}
	return fmt.Errorf("%w: %s already holds a cluster or a node: choose another directory with --data",
		client.ErrUsage, d)
}

// retryableError marks a join failure that may succeed on a retry.
type retryableError struct{ error }

// Unwrap returns the cause.
func (e retryableError) Unwrap() error { return e.error }

// busyError marks a retryable join failure from a coordinator host that did respond.
type busyError struct{ error }

// JoinWithRetry is an idempotent Join for machines that join at every startup. It retries until the
// cluster accepts it, and reuses the node already in dir if that is still in the cluster.
func JoinWithRetry(
	ctx context.Context, dir string, token trust.Token, req JoinRequest, note func(string, ...any),
) (d layout.Dir, name string, err error) {
	if d, err = client.CanonicalDir(dir); err != nil {
		return d, "", err
	}
	req.Attempt = rand.Text()                   // lets a retry receive the same node again
	if err := datadir.RollBack(d); err != nil { // a partly installed node must not count as joined
		return d, "", err
	}
	if err := datadir.FinishMoveAside(d); err != nil { // in case a crash interrupted moving an old node aside
		return d, "", err
	}
	name, err = datadir.JoinedNode(d) // the node from an earlier join, or ""
	if err != nil {
		return d, name, err
	}
	if name != "" { // keep that node, or exchange it for a new one if the cluster has dropped it
		name, err = rejoin(ctx, d, name, token, req, note)
		if err != nil {
			return d, name, err
		}
		return d, name, checkNodeHost(d, name, req.Host)
	}
	return joinUntilAccepted(ctx, dir, token, req, note)
}

// checkNodeHost rejects a node in d that belongs to another machine than host, as on a disk that was cloned. Two
// processes with one Raft ID can vote twice in a term, and so lose acknowledged writes. The check needs no
// coordinator. Without a host, it is left to the node, which cannot bind another machine's IP address.
func checkNodeHost(d layout.Dir, name, host string) error {
	c, err := layout.ReadCluster(d)
	if err != nil {
		return nil // the node reports the error itself at startup
	}
	n, listed := c.Node(name)
	if !listed || host == "" || strings.EqualFold(n.Host(), host) {
		return nil
	}
	return fmt.Errorf("%w: %s holds node %s of the machine %s, but --address is %s. "+
		"If this is that machine, pass --address %[4]s. "+
		"If the directory is a copy of that machine's, delete it and run `join` again, which gets a new node",
		client.ErrUsage, d, name, n.Host(), host)
}

// joinUntilAccepted repeats Join every second while it fails with a retryable error, until ctx is done. It
// passes each new reason for waiting to note.
func joinUntilAccepted(
	ctx context.Context, dir string, token trust.Token, req JoinRequest, note func(string, ...any),
) (d layout.Dir, name string, err error) {
	lastMessage := ""
	for {
		d, name, err = Join(ctx, dir, token, req)
		if !errors.As(err, new(retryableError)) {
			return d, name, err
		}
		if message := err.Error(); message != lastMessage {
			lastMessage = message
			note("waiting: %s", message)
		}
		if waitErr := wake.Sleep(ctx, time.Second); waitErr != nil {
			return d, "", err
		}
	}
}

// rejoinTimeout limits how long a restarting machine retries while the coordinator host is busy,
// for example recovering the Region.
const rejoinTimeout = time.Minute

// rejoin runs on a machine that already has the node name in d. It asks the coordinator host, which manages the
// cluster, whether that node is still in the cluster. If the Region was recovered without it, the response has
// a new node, and rejoin moves the old files aside and stores that. If the coordinator is unreachable, does
// not decide in time, or runs another cluster, the machine keeps its node.
//
// It returns the name of the node that d holds afterwards, and retries only while the coordinator is busy.
func rejoin(
	ctx context.Context, d layout.Dir, name string, token trust.Token, req JoinRequest, note func(string, ...any),
) (string, error) {
	f, err := layout.ReadNode(d.Node(name))
	if err != nil {
		return name, nil // the node reports the error itself at startup
	}
	req.ExistingID, req.ClusterID = f.ID, f.ClusterID
	req.Life = knownLife(d, req.Region)
	reqCtx, cancel := context.WithTimeout(ctx, rejoinTimeout)
	defer cancel()
	for {
		got, err := requestJoin(reqCtx, token, req)
		if foreign, ok := errors.AsType[foreignError](err); ok {
			note("warning: %v. Node %s keeps its data and keeps serving. %s", err, name, foreign.advice(d))
			return name, nil
		}
		if err == nil && len(got.Files) > 0 { // files are sent only for a new node
			aside, err := datadir.MoveJoinedAside(d)
			if err != nil {
				return "", err
			}
			note("node %s (%s) is no longer in the cluster. Its files were moved to %s; "+
				"they contain keys, so delete them when you no longer need them", name, f.ID, aside)
			install := func(staged layout.Dir) error { return staged.Install(got.Files) }
			var noCrashHook func(string) error
			return got.Node, datadir.Create(d, install, noCrashHook)
		}
		// Retry while the coordinator is busy. After any other result, or the timeout, the machine keeps its
		// node, and only the caller's cancellation is an error.
		if busy := errors.As(err, new(busyError)); !busy {
			return name, ctx.Err()
		}
		if err := wake.Sleep(reqCtx, time.Second); err != nil {
			return name, ctx.Err()
		}
	}
}

// knownLife returns a Region's life according to d's cluster.json, or 0 if that is unknown.
func knownLife(d layout.Dir, region string) uint64 {
	c, err := layout.ReadCluster(d)
	if err != nil {
		return 0
	}
	if r, ok := c.Region(region); ok {
		return max(r.Life, 1) // the file omits the first life
	}
	return 0
}

// requestJoin sends a join request to the coordinator host and returns the node's files.
func requestJoin(ctx context.Context, token trust.Token, req JoinRequest) (got JoinResponse, err error) {
	payload, err := json.Marshal(req)
	if err != nil {
		return got, err
	}
	urlPath := joinPath
	if req.ExistingID != "" {
		urlPath = rejoinPath
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+token.Addr+urlPath, bytes.NewReader(payload))
	if err != nil {
		return got, err
	}
	r.Header.Set("Authorization", token.Bearer())
	transport := network.HTTP(req.Network)
	transport.TLSClientConfig = token.Client()
	transport.DisableKeepAlives = true
	resp, err := (&http.Client{Transport: transport}).Do(r)
	if err != nil {
		return got, retryableError{fmt.Errorf("cannot reach the cluster: %w. "+
			"Check that `meridian invite` is still running and that no firewall blocks this machine", err)}
	}
	defer resp.Body.Close()
	got, err = readJoinResponse(resp)
	if err != nil || req.ExistingID == "" || len(got.Files) == 0 {
		return got, err
	}
	// A coordinator reports no version, and an old one offers a new node without this check.
	coordinator, err := layout.ParseCluster(got.Files[layout.Dir("").ClusterFile()])
	if err != nil {
		return got, fmt.Errorf("malformed response from the cluster: %w", err)
	}
	return got, req.checkCoordinator(coordinator)
}

// readJoinResponse decodes the response to a join request. It returns a retryableError if another
// attempt may succeed.
func readJoinResponse(resp *http.Response) (got JoinResponse, err error) {
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxJoinResponse+1))
	switch {
	case err != nil:
		return got, retryableError{fmt.Errorf("the cluster's response was cut off; "+
			"a token from `meridian invite` is now used up, so create another: %w", err)}
	case resp.StatusCode != http.StatusOK:
		reason := strings.TrimSpace(string(body[:min(len(body), 1000)]))
		err := fmt.Errorf("the cluster rejected the join request: %s", reason)
		switch resp.StatusCode {
		case http.StatusConflict:
			return got, retryableError{busyError{err}}
		case http.StatusPreconditionFailed:
			return got, foreignError{error: errors.New(reason), restored: resp.Header.Get(restoredHeader) == "true"}
		}
		return got, err
	case len(body) > maxJoinResponse:
		return got, fmt.Errorf("the cluster's response exceeds %d bytes", maxJoinResponse)
	}
	if err := json.Unmarshal(body, &got); err != nil {
		return got, fmt.Errorf("malformed response from the cluster: %w", err)
	}
	return got, nil
}
