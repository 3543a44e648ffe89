package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cluster/view"
)

func (a *app) restore() *cobra.Command {
	var o cluster.RestoreOptions
	var check bool
	cmd := &cobra.Command{
		Use:   "restore FILE...",
		Short: "Make a new cluster from backups",
		Long: `Makes a new cluster in --data from the backups of one cluster, one backup for each Region, and does not start it. It replays the
event log of each backup, which must lead to the state that was backed up, and refuses a damaged file. Files may be in S3-compatible
storage, as for ` + "`meridian backup`" + `. A directory or S3 prefix stands for the newest usable backup of each Region in it; damaged
and foreign files are skipped with a warning.

The new cluster gets an id of its own, so it cannot be taken for the old one or talk to it. --keyring names folders that hold
root.key and keystore: the folder of a node, or that of a whole cluster.

Ports, the order of Regions, the numbers of nodes, the backup schedule and other settings are as they were,
if the cluster.json that --keyring copied is still there. --port, --nodes,
--listen-peers and --host change them: a node with --host comes to be when its machine joins, and until then one here stands in. Backups do
not hold the identity file: give it to ` + "`meridian up`" + `.

--until restores an earlier point: a time, for every Region, or a record of one Region (see ` + "`meridian events`" + `). Key material
that was deleted after that point stays lost.`,
		Example: `  meridian restore us.backup eu.backup --keyring /safe/us-east-1 --keyring /safe/eu-west-1 --data restored
  meridian restore us.backup eu.backup --keyring .meridian --data restored --port 5000 --until 2026-01-31T12:00:00Z
  meridian restore us.backup --keyring .meridian --data restored --until us-east-1=42
  meridian restore s3://backups/friday/ --keyring /safe --listen-peers home.example.com --host us-east-1/1=a.example.com,us-east-1/2=b.example.com
  meridian restore us.backup --check          # reads the file and says what is in it
  meridian restore s3://backups/meridian/ --check`,
		Args: between(1, 20),
		RunE: func(cmd *cobra.Command, args []string) error {
			if check {
				return a.checkBackups(cmd.Context(), args)
			}
			p, err := process.ThisProgram()
			if err != nil {
				return err
			}
			o.Backups = args
			c, done, err := cluster.Restore(cmd.Context(), a.data, o, p, a.note)
			if err != nil {
				return err
			}
			a.note("made a cluster in %s; `meridian up` starts it", c.Dir)
			a.note("a backup holds no identity file: `meridian up --identity FILE` says who may call; without, the access key %s may", view.DevAccessKey)
			return a.show(done, view.Table(func(row func(string, ...any)) {
				row("REGION\tLIFE\tSEQ\tOF\tTIME\tLOST MATERIALS")
				for _, r := range done {
					row("%s\t%d\t%d\t%d\t%s\t%d", r.Region, r.Life, r.Seq, r.From, r.Time, len(r.Lost))
				}
			}))
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&o.Keys, "keyring", nil, "folder with root.key and keystore of a node, with such folders by Region, or of a cluster; or a file that the command keyring printed (may be repeated)")
	a.addRenamedFlag(cmd, "keys", "keyring")
	f.StringSliceVar(&o.Until, "until", nil, "end at a time (RFC 3339), or behind a record: REGION=SEQ (repeat for each Region)")
	f.StringVar(&o.RootKey, "root-key", "", rootKeyUsage())
	f.StringVar(&o.Archive, "event-archive", "", "where records are that have left the event logs: --until needs them")
	f.IntVar(&o.Nodes, "nodes", 0, "nodes in each Region (default as many as there were)")
	f.IntVar(&o.Port, "port", 0, "port of the front door (default as it was)")
	f.StringVar(&o.ListenPeers, "listen-peers", "", "as for up")
	f.StringToStringVar(&o.Hosts, "host", nil, "as for up: a node that runs on a machine of its own, as us-east-1/2=b.example.com")
	f.BoolVar(&check, "check", false, "read the files and say what is in them; nothing is made")
	return cmd
}

func (a *app) checkBackups(ctx context.Context, names []string) error {
	list, err := cluster.CheckBackups(ctx, names, a.note)
	if err != nil {
		return err
	}
	return a.printBackups(list)
}
