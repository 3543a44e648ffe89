package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/cluster/internal/backup"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/clusterflags"
	"github.com/meridian-kms/meridian/internal/shellquote"
)

func (a *app) restore() *cobra.Command {
	var o operate.RestoreOptions
	var check bool
	cmd := a.declare(traits{ownsDataDir: true, survivesClosedPipe: true}, &cobra.Command{
		Use:   "restore FILE...",
		Short: "Create a new cluster from backups",
		Long: `Creates a new cluster in --data from one backup per Region, without starting it. All backups
must come from the same cluster. Each backup's event log is replayed and checked against its
snapshot, and corrupt files are rejected.

FILE may be in S3-compatible storage, as for ` + "`meridian backup`" + `. A directory or S3 prefix selects
the newest usable backup of each Region; files that are corrupt or lack a key ring are skipped with
a warning. If it has backups of several clusters, copies or histories, the command prints the
command for each, and restores nothing.
--keyring gives the location of the key rings (root.key and keystore).

The new cluster gets a new ID, so it cannot be confused with the original or connect to it. If
the cluster.json that --keyring copied is present, the ports, Region order, node counts, backup
schedule and other settings are preserved. --port, --nodes, --listen-peers and --host override
them. A node placed with --host is created when its machine joins; a temporary local node
substitutes for it until then. Read replicas are left out, so add them again with
` + "`meridian add`" + `. Backups do not include the identity file, so pass it to ` + "`meridian up`" + `.

--until restores to an earlier point: a time for all Regions, or a log record of one Region (see
` + "`meridian events`" + `). Key material deleted after that point cannot be recovered.

The command ends with a receipt: the age of each backup, the keys whose material is lost, those
that are pending deletion, and those that return from another Region without their own policy. A
pending deletion gets at least seven more days. If a Region's backups are all unusable, or the key
ring decrypts only some keys, the restore fails; --partial restores the rest. --check with
--keyring chooses the same backups, and runs a trial restore of each.`,
		Example: `  meridian restore backups --keyring /safe --data restored   # after meridian backup --to backups --keyring /safe
  meridian restore us.backup eu.backup --keyring /safe/us-east-1 --keyring /safe/eu-west-1 --data restored
  meridian restore us.backup eu.backup --keyring .meridian --data restored --port 5000 --until 2026-01-31T12:00:00Z
  meridian restore us.backup --keyring .meridian --data restored --until us-east-1=42
  meridian restore s3://backups/friday/ --keyring /safe --listen-peers home.example.com --host us-east-1/1=a.example.com,us-east-1/2=b.example.com
  meridian restore us.backup --check          # validate the backup without restoring it
  meridian restore s3://backups/meridian/ --check`,
		Args: argsBetween(1, 20),
		RunE: func(cmd *cobra.Command, args []string) error {
			o.Backups = args
			run := a.runRestore
			if check {
				run = a.checkBackups
			}
			return a.explainAmbiguity(run(cmd.Context(), o), cmd, func(place string, files []string) []string {
				i := slices.Index(args, place)
				return slices.Concat(args[:i], files, args[i+1:])
			})
		},
	})
	f := cmd.Flags()
	f.StringSliceVar(&o.Keys, "keyring", nil,
		"key ring source: a node or cluster directory, a directory written by backup --keyring, "+
			"or a file written by the keyring command (repeatable)")
	f.StringSliceVar(&o.Until, "until", nil,
		"restore up to a time (RFC 3339), "+
			"or up to and including a log record given as REGION=SEQ (repeat for each Region)")
	f.StringVar(&o.RootKey, "root-key", "", clusterflags.RootKeyUsage+" (default: same as the original cluster)")
	f.StringVar(&o.Archive, "event-archive", "",
		"location of the event archive, which --until needs for archived log records")
	f.IntVar(&o.Nodes, "nodes", 0, "number of nodes per Region (default: same as the original cluster)")
	f.IntVar(&o.Port, "port", 0, "port of the gateway (default: same as the original cluster)")
	f.StringVar(&o.ListenPeers, "listen-peers", "",
		"host name or IP address at which nodes on other machines reach this one")
	f.StringToStringVar(&o.Hosts, "host", nil,
		"place a node on another machine, as NODE=HOST, such as us-east-1/2=b.example.com (repeatable)")
	f.BoolVar(&o.Partial, "partial", false,
		"leave out Regions without a usable backup, and key material that the key ring cannot decrypt")
	f.BoolVar(&check, "check", false, "validate and list the backups without restoring them")
	return cmd
}

// runRestore creates a cluster in --data from backups, and prints the point to which each Region was restored.
func (a *app) runRestore(ctx context.Context, o operate.RestoreOptions) error {
	program, err := process.ThisProgram()
	if err != nil {
		return err
	}
	c, restored, err := operate.Restore(ctx, a.data, o, program, a.note)
	if err != nil {
		return err
	}
	a.note("created a cluster in %s; start it with `meridian up`", c.Dir)
	a.note("backups do not include the identity file: pass it with `meridian up --identity FILE`, "+
		"or the cluster will accept the access key %s", view.DevAccessKey)
	return a.show(restored, view.Table(func(row func(string, ...any)) {
		row("REGION\tLIFE\tSEQ\tBACKUP SEQ\tTIME\tLOST MATERIALS")
		for _, r := range restored {
			row("%s\t%d\t%d\t%d\t%s\t%d", r.Region, r.Life, r.Seq, r.From, r.Time, len(r.Lost))
		}
	}))
}

// checkBackups lists the backups. If o names key rings, it also checks that they decrypt the backups
// that a restore would use.
func (a *app) checkBackups(ctx context.Context, o operate.RestoreOptions) error {
	list, err := operate.CheckBackups(ctx, o.Backups, a.note)
	if err != nil {
		return err
	}
	if err := a.printBackups(list); err != nil {
		return err
	}
	if len(o.Keys) == 0 {
		return nil
	}
	return operate.TryRestore(ctx, o, a.note)
}

// explainAmbiguity completes an error about a directory with several histories by the command for each.
// arguments returns the words that name the given files instead of the directory, place. The flags of cmd follow,
// except for --backup.
func (a *app) explainAmbiguity(
	err error, cmd *cobra.Command, arguments func(place string, files []string) []string,
) error {
	ambiguous, ok := errors.AsType[*backup.AmbiguousError](err)
	if !ok {
		return err
	}
	var flags []string
	cmd.Flags().Visit(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		} else if f.Value.Type() == "stringToString" {
			values[0] = strings.Trim(values[0], "[]")
		}
		for _, value := range values {
			switch {
			case f.Name == "backup":
			case f.NoOptDefVal == "":
				flags = append(flags, "--"+f.Name, value)
			case value == f.NoOptDefVal:
				flags = append(flags, "--"+f.Name)
			}
		}
	})
	text := ambiguous.Explain(func(files []string) string {
		words := slices.Concat([]string{cmd.Name()}, arguments(ambiguous.Place, files), flags)
		return a.executable() + " " + shellquote.Join(words...)
	})
	return fmt.Errorf("%w: %s", operate.ErrUsage, text)
}
