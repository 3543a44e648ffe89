package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/gateway/stack"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/layout"
)

// upstreamWait is how long `serve` waits for the emulator named by --forward-to, which often starts
// at the same time.
const upstreamWait = time.Minute

// nodeWait is how long an IAM change waits for a node that is starting or stopping.
const nodeWait = 15 * time.Second

// forwarding implements `serve --forward-to` and adapts the cluster to [stack.Cluster].
type forwarding struct {
	url     string
	enforce bool
	cluster *operate.Cluster
	proxy   *stack.Proxy // nil without forwarding

	mu      sync.Mutex
	checked fs.FileInfo // the identity file when the development keys last worked; may be nil
}

func (f *forwarding) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.url, "forward-to", "",
		"URL of an emulator, such as moto, that serves all services except KMS and STS "+
			"and whose IAM is mirrored (default $"+stack.EnvVar+")")
	cmd.Flags().BoolVar(&f.enforce, "enforce-keys", false,
		"with --forward-to, make S3, Secrets Manager, SSM and log groups obey their KMS keys "+
			"(default $"+stack.EnforceEnvVar+")")
}

// attach makes the gateway forward requests for other AWS services to the emulator at --forward-to. It
// also arranges to copy that emulator's IAM entities into Meridian's identity file before the nodes
// start. Without --forward-to, it uses the emulator moto if startMoto is set and moto is installed, and
// otherwise changes nothing. The caller must call close.
func (f *forwarding) attach(a *app, server *inprocess.ServeConfig, startMoto bool) error {
	f.url = cmp.Or(f.url, a.env(stack.EnvVar))
	enforce, err := a.boolVar(stack.EnforceEnvVar)
	if err != nil {
		return err
	}
	f.enforce = f.enforce || enforce // --enforce-keys: services such as S3 obey their KMS keys
	if f.url == "" && startMoto {
		if program, err := exec.LookPath("moto_server"); err == nil {
			f.attachMoto(a, server, program)
			return nil
		}
	}
	if f.url == "" {
		if f.enforce {
			a.note("warning: --enforce-keys has no effect without --forward-to")
		}
		return nil
	}
	log := slog.New(slog.NewTextHandler(a.err, nil))
	proxy, err := stack.NewProxy(f.url, f, log) // the proxy reaches the cluster through f's methods
	if err != nil {
		return fmt.Errorf("%w: invalid --forward-to or %s: %w", operate.ErrUsage, stack.EnvVar, err)
	}
	f.install(proxy, server)
	// Prepared runs once the data directory exists, before any node starts.
	server.OnPrepared = func(ctx context.Context, c *operate.Cluster) error {
		f.cluster = c
		// Forwarded requests are not authenticated, so they are allowed only in a cluster that accepts the
		// publicly known development access key anyway.
		if err := f.CheckDevelopmentKeys(); err != nil {
			return fmt.Errorf("%w: %w", operate.ErrUsage, err)
		}
		if err := f.firstSync(ctx, a, proxy); err != nil { // copies the IAM entities
			return fmt.Errorf("--forward-to: %w", err)
		}
		a.note("Forwarding all services except KMS and STS to %s. To assume roles, "+
			"use the access key %s with the secret %s.", f.url, stack.AdminAccessKey, stack.AdminSecret)
		return nil
	}
	return nil
}

// attachMoto forwards to a moto that starts on first use. The user did not ask for it, so an identity
// file that rules forwarding out does not keep KMS from starting.
func (f *forwarding) attachMoto(a *app, server *inprocess.ServeConfig, program string) {
	f.install(stack.NewMotoProxy(program, f, slog.New(slog.NewTextHandler(a.err, nil))), server)
	server.OnPrepared = func(ctx context.Context, c *operate.Cluster) error {
		f.cluster = c
		if err := f.CheckDevelopmentKeys(); err != nil {
			a.note("Only KMS and STS are available: %v", err)
			return nil
		}
		if err := f.proxy.Sync(ctx); err != nil {
			a.note("warning: changes to moto's IAM will fail: %v", err)
		}
		a.note("Forwarding all services except KMS and STS to moto, which starts when it is first needed.")
		return nil
	}
}

// install makes the server's gateway send requests for other AWS services to proxy.
func (f *forwarding) install(proxy *stack.Proxy, server *inprocess.ServeConfig) {
	proxy.EnforceKeys = f.enforce
	server.Gateway.OtherServices = proxy
	f.proxy = proxy
}

func (f *forwarding) close() {
	if f.proxy != nil {
		f.proxy.Close()
	}
}

// firstSync copies the upstream emulator's IAM entities into the cluster, waiting up to
// upstreamWait for the emulator to respond.
func (f *forwarding) firstSync(ctx context.Context, a *app, proxy *stack.Proxy) error {
	deadline := time.Now().Add(upstreamWait)
	for first := true; ; first = false {
		err := proxy.Sync(ctx)
		if !errors.Is(err, stack.ErrUnreachable) || time.Now().After(deadline) {
			return err
		}
		if first {
			a.note("Waiting up to %s for the emulator behind --forward-to: %v", upstreamWait, err)
		}
		if err := wake.Sleep(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
}

// Client implements [stack.Cluster].
func (f *forwarding) Client() *client.Client { return f.cluster.Client() }

// CheckDevelopmentKeys implements [stack.Cluster]. It runs for every forwarded request, so it
// parses the identity file only when the file has changed.
func (f *forwarding) CheckDevelopmentKeys() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	info, err := os.Stat(f.cluster.Dir.IdentityFile())
	if err == nil && f.checked != nil && os.SameFile(info, f.checked) && info.ModTime().Equal(f.checked.ModTime()) {
		return nil
	}
	keys, err := f.cluster.Client().DevelopmentKeys()
	if err != nil {
		return err
	}
	if !keys.Enabled {
		return fmt.Errorf("--forward-to does not authenticate requests, so it requires the development access key, "+
			"which is disabled: %s", keys.Reason)
	}
	f.checked = info
	return nil
}

// EditIdentity implements [stack.Cluster].
func (f *forwarding) EditIdentity(ctx context.Context, edit func([]byte) ([]byte, error)) error {
	if err := editIdentityFile(f.cluster.Dir, edit); err != nil {
		return err
	}
	// A node that is starting or stopping counts as running but does not respond. A starting node
	// may already have read the old file, so wait until it can be told to reload.
	for deadline := time.Now().Add(nodeWait); ; {
		_, err := f.cluster.ReloadIdentity(ctx, nil)
		if err == nil || time.Now().After(deadline) || wake.Sleep(ctx, 50*time.Millisecond) != nil {
			return err
		}
	}
}

// editIdentityFile rewrites the identity file under the directory lock, which `meridian share` also
// holds while it edits the file.
func editIdentityFile(dir layout.Dir, edit func([]byte) ([]byte, error)) error {
	unlock, err := dir.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	before, err := os.ReadFile(dir.IdentityFile())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	after, err := edit(before)
	if err != nil || bytes.Equal(before, after) {
		return err
	}
	return layout.WriteText(dir.IdentityFile(), after, 0o600)
}
