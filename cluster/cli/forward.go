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
	"strconv"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/internal/embedded"
	"github.com/meridian-kms/meridian/cluster/internal/stack"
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
	cluster *cluster.Cluster

	mu      sync.Mutex
	checked fs.FileInfo // the identity file when the development keys last worked; may be nil
}

func (f *forwarding) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.url, "forward-to", "", "URL of an emulator, such as moto, that serves all services except KMS and STS and whose IAM is mirrored (default $"+stack.EnvVar+")")
	cmd.Flags().BoolVar(&f.enforce, "enforce-keys", false,
		"with --forward-to, make S3, Secrets Manager, SSM and log groups obey their KMS keys (default $"+stack.EnforceEnvVar+")")
}

// attach adds the --forward-to proxy to the gateway, and copies the upstream emulator's IAM entities
// into the identity file before the nodes start. It changes nothing if forwarding is not configured.
func (f *forwarding) attach(a *app, server *embedded.Config) error {
	f.url = cmp.Or(f.url, a.env(stack.EnvVar))
	if text := a.env(stack.EnforceEnvVar); text != "" && !f.enforce {
		enforce, err := strconv.ParseBool(text)
		if err != nil {
			return fmt.Errorf("%w: %s must be 1 or 0, not %.20q", cluster.ErrUsage, stack.EnforceEnvVar, text)
		}
		f.enforce = enforce
	}
	if f.url == "" {
		if f.enforce {
			a.note("warning: --enforce-keys has no effect without --forward-to")
		}
		return nil
	}
	proxy, err := stack.NewProxy(f.url, f, slog.New(slog.NewTextHandler(a.err, nil)))
	if err != nil {
		return fmt.Errorf("%w: invalid --forward-to or %s: %w", cluster.ErrUsage, stack.EnvVar, err)
	}
	proxy.EnforceKeys = f.enforce
	server.Door.OtherServices = proxy
	server.Prepared = func(ctx context.Context, c *cluster.Cluster) error {
		f.cluster = c
		if err := f.CheckDevelopmentKeys(); err != nil {
			return fmt.Errorf("%w: %w", cluster.ErrUsage, err)
		}
		if err := f.firstSync(ctx, a, proxy); err != nil {
			return fmt.Errorf("--forward-to: %w", err)
		}
		a.note("Forwarding all services except KMS and STS to %s. To assume roles, use the access key %s with the secret %s.", f.url, stack.AdminAccessKey, stack.AdminSecret)
		return nil
	}
	return nil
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
		if err := client.Wait(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
}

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
	if !keys.Work {
		return fmt.Errorf("--forward-to does not authenticate requests, so it requires the development access key, which is disabled: %s", keys.Why)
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
		if err == nil || time.Now().After(deadline) || client.Wait(ctx, 50*time.Millisecond) != nil {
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
