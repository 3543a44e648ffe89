package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/console"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cmd/meridian/otlp"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/replication/trace"
)

// tracer returns this process's OpenTelemetry tracer and a function that shuts it down. Invalid
// OTEL_* variables disable tracing with a warning instead of failing the process.
func (a *app) tracer(ctx context.Context, id otlp.Identity, log *slog.Logger) (*trace.Tracer, func()) {
	t, shutdown, err := otlp.FromEnvironment(ctx, a.env, id, log)
	if err != nil {
		log.Warn("calls are not traced", "err", err)
	}
	return t, shutdown
}

// openPartial is like client, but also accepts the data directory of a machine that joined the
// cluster, which holds only one node.
func (a *app) openPartial() (*client.Client, error) { return client.OpenPart(a.dataDir(), a.note) }

func (a *app) node() *cobra.Command {
	var name string
	cmd := &cobra.Command{
		Use:     "node --name NODE",
		Short:   "Run one node of a cluster",
		Long:    "Runs one node of a cluster in this process until it is told to end. `meridian up` starts nodes by itself.",
		Example: `  meridian node --data .meridian --name us-east-1/1`,
		Args:    exactly(0),
		RunE: with(a.openPartial, func(ctx context.Context, c *client.Client, _ []string) error {
			if _, ok := c.File.Node(name); !ok {
				return fmt.Errorf("%w: the cluster has no node %q", cluster.ErrUsage, name)
			}
			if err := a.promptPassphrase(c.File.RootKey, false); err != nil {
				return err
			}
			if err := process.Node(c.Dir, name).Claim(); err != nil {
				return err
			}
			out, closeLog, err := process.Node(c.Dir, name).KeepLog(a.err)
			if err != nil {
				return err
			}
			defer closeLog()
			ctx, cancel := process.Node(c.Dir, name).WhileThere(ctx)
			defer cancel()
			return errors.Join(a.runNode(ctx, c.Dir, name, cluster.Logger(c.File, out)), process.Removed(ctx))
		}),
	}
	cmd.Flags().StringVar(&name, "name", "", "the node's name, such as us-east-1/1 (needed)")
	return cmd
}

func (a *app) holder() *cobra.Command {
	var name string
	var pid int
	cmd := &cobra.Command{
		Use:   process.Holder + " --name NODE --pid PID",
		Short: "Pause the node that starts it, until an operator lets that go on",
		Long:  "A node on another machine starts this when `meridian pause` asks it to. It has the node's internal port meanwhile.",
		Args:  exactly(0),
		RunE: with(a.openPartial, func(_ context.Context, c *client.Client, _ []string) error {
			port, err := process.HeldPort()
			if err != nil {
				return err
			}
			return node.Hold(c.Dir, name, pid, port, cluster.Logger(c.File, a.err))
		}),
	}
	cmd.Flags().StringVar(&name, "name", "", "the node's name")
	cmd.Flags().IntVar(&pid, "pid", 0, "the node's process, which must be the parent of this one")
	return cmd
}

func (a *app) front() *cobra.Command {
	return &cobra.Command{
		Use:     "front",
		Short:   "Run the front door of a cluster",
		Long:    "Runs the front door in this process until it is told to end. `meridian up` starts it by itself.",
		Example: `  meridian front --data .meridian`,
		Args:    exactly(0),
		RunE: with(a.open, func(ctx context.Context, c *cluster.Cluster, _ []string) error {
			if err := process.Front(c.Dir).Claim(); err != nil {
				return err
			}
			log := cluster.Logger(c.File, a.err)
			if err := node.KeepMemory(); err != nil {
				log.Warn("core files are not turned off: one would hold plaintexts", "err", err)
			}
			tracer, shutdown := a.tracer(ctx, otlp.Identity{Instance: "front", Version: buildVersion()}, log)
			defer shutdown()
			ctx, cancel := process.Front(c.Dir).WhileThere(ctx)
			defer cancel()
			go node.CollectGarbage(ctx)
			server := frontdoor.New(frontdoor.Config{
				File: c.File, Dir: c.Dir, Version: buildVersion(), Tracer: tracer, Log: log, Console: console.New(ctx, c.Dir, c.Program),
			})
			return errors.Join(server.Run(ctx), process.Removed(ctx))
		}),
	}
}

func (a *app) supervise() *cobra.Command {
	return &cobra.Command{
		Use:     "supervise",
		Short:   "Start missing processes, and keep the front door running",
		Long:    "Starts missing processes and keeps the front door running. When it is told to end, it stops everything. `meridian up --detach` leaves one running.",
		Example: `  meridian supervise --data .meridian`,
		Args:    exactly(0),
		RunE: with(a.open, func(ctx context.Context, c *cluster.Cluster, args []string) error {
			log := cluster.Logger(c.File, a.err)
			c.Note = func(format string, args ...any) { log.Info(fmt.Sprintf(format, args...)) }
			return c.Supervise(ctx)
		}),
	}
}
