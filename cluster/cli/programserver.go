package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/gateway/stack"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
)

// gatewayForwardVar passes --forward-to from chaos to the gateway process of its temporary cluster.
const gatewayForwardVar = "MERIDIAN_GATEWAY_FORWARD_TO"

// programServerFlags holds the flags by which explore and chaos set up the server that a program is tested
// against.
type programServerFlags struct {
	forwardTo    string
	enforceKeys  bool
	identityFile string
	identity     *operate.Identity // of identityFile; may be nil
}

// programServerFlagNames lists the flags of programServerFlags.
var programServerFlagNames = []string{"forward-to", "enforce-keys", "identity"}

func (p *programServerFlags) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&p.forwardTo, "forward-to", "",
		"URL of a moto server for other AWS services; for runs on a new server it must be empty, and is left empty")
	f.BoolVar(&p.enforceKeys, "enforce-keys", false,
		"with --forward-to, make S3, Secrets Manager, SSM and log groups obey their KMS keys")
	f.StringVar(&p.identityFile, "identity", "", "YAML file of the accounts, users, roles and policies of each run")
}

// load checks the flags, and reads the identity file.
func (p *programServerFlags) load(a *app) error {
	if p.enforceKeys && p.forwardTo == "" {
		return errors.New("--enforce-keys requires --forward-to")
	}
	if p.forwardTo != "" {
		if _, err := stack.NewProxy(p.forwardTo, nil, slog.New(slog.DiscardHandler)); err != nil {
			return fmt.Errorf("invalid --forward-to: %w", err)
		}
	}
	if p.identityFile == "" {
		return nil
	}
	directory, text, err := a.parseIdentity(p.identityFile)
	if err != nil {
		return fmt.Errorf("--identity: %w", err)
	}
	p.identity = &operate.Identity{Path: p.identityFile, Text: text}
	const firstRelease = false // of the cluster, which would keep its development keys
	if directory.Development(firstRelease) {
		return nil
	}
	disabled := fmt.Sprintf("%s disables the access key %s", p.identityFile, view.DevAccessKey)
	if p.forwardTo != "" {
		return fmt.Errorf("%s, which --forward-to requires: add `developmentKeys: true` to the file", disabled)
	}
	a.note("%s, so the command must set credentials of its own; `developmentKeys: true` allows both", disabled)
	return nil
}

// directClient returns an HTTP client that ignores the user's proxy settings.
func directClient() *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: upstreamWait}
}

// configureServer returns the function that applies the flags to each run's single-process server. It ignores
// the variables that serve reads, so that only an explicit flag deletes data.
func (p *programServerFlags) configureServer(
	reset func(context.Context) error,
) func(context.Context, *inprocess.ServeConfig) error {
	quiet := &app{err: io.Discard, env: func(string) string { return "" }}
	return func(ctx context.Context, server *inprocess.ServeConfig) error {
		if err := reset(ctx); err != nil {
			return err
		}
		if p.forwardTo != "" {
			f := &forwarding{url: p.forwardTo, enforce: p.enforceKeys}
			if err := f.attach(quiet, server, false); err != nil { // starts no process, so f needs no close
				return err
			}
		}
		if p.identity == nil {
			return nil
		}
		mirrorIAM := server.OnPrepared // adds to the identity file, so it comes second
		server.OnPrepared = func(ctx context.Context, c *operate.Cluster) error {
			_, err := c.ReloadIdentity(ctx, p.identity)
			if err != nil || mirrorIAM == nil {
				return err
			}
			return mirrorIAM(ctx, c)
		}
		return nil
	}
}

// clusterEnv returns the environment for the processes of a temporary cluster.
func (p *programServerFlags) clusterEnv() []string {
	return append(os.Environ(),
		gatewayForwardVar+"="+p.forwardTo, stack.EnforceEnvVar+"="+strconv.FormatBool(p.enforceKeys))
}

// gatewayForwarding returns the handler for other AWS services in the gateway process of c. It is nil unless
// clusterEnv asks for one.
func (a *app) gatewayForwarding(ctx context.Context, c *operate.Cluster) (http.Handler, error) {
	f := &forwarding{url: a.env(gatewayForwardVar)}
	if f.url == "" {
		return nil, nil
	}
	var server inprocess.ServeConfig
	if err := f.attach(a, &server, false); err != nil { // starts no process, so f needs no close
		return nil, err
	}
	return server.Gateway.OtherServices, server.OnPrepared(ctx, c)
}

// forwardBeside provides other AWS services beside a running cluster, whose gateway cannot be changed. It returns
// the endpoint of a local proxy that sends KMS and STS requests to the gateway, and others to the emulator at
// --forward-to. The endpoint is empty if the gateway forwards them already. The caller must call stop.
func (p *programServerFlags) forwardBeside(
	ctx context.Context, a *app, c *operate.Cluster,
) (endpoint string, stop func(), err error) {
	gateway := &url.URL{Scheme: "http", Host: c.File.Addr(c.File.Port)}
	forwards, err := servesS3(ctx, gateway.String())
	if err != nil {
		return "", nil, err
	}
	if forwards {
		a.note("the cluster already forwards other AWS services, so --forward-to has no effect")
		return "", func() {}, nil
	}
	if _, err := servesS3(ctx, p.forwardTo); err != nil {
		return "", nil, fmt.Errorf("cannot reach the emulator at --forward-to; check that it is running: %w", err)
	}
	backend, err := url.Parse(p.forwardTo)
	if err != nil {
		return "", nil, err
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(operate.DefaultHost, "0"))
	if err != nil {
		return "", nil, err
	}
	router := stack.NewRouter(gateway, backend, &forwarding{cluster: c})
	server := &http.Server{Handler: router, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }() // ends with Close
	return "http://" + listener.Addr().String(), func() { server.Close() }, nil
}

// servesS3 reports whether the server at origin does anything but reject a request for S3 as Meridian does.
func servesS3(ctx context.Context, origin string) (bool, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, origin, nil)
	if err != nil {
		return false, err
	}
	req.Header.Set("Authorization", "AWS "+view.DevAccessKey+":unsigned") // ListBuckets, with Signature Version 2
	resp, err := directClient().Do(req)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	const maxError = 4096
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxError))
	return !strings.Contains(string(body), "<Code>UnsupportedService</Code>"), err
}
