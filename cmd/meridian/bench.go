package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/bench"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/keyengine/typo"
)

// benchFlags holds the flags of `meridian bench`.
type benchFlags struct {
	bench.Options
	against []string
	calls   []string
	beside  []string
	report  string // path of the HTML report
	front   bool
}

func (a *app) bench() *cobra.Command {
	var o benchFlags
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure what a call costs a running cluster, beside a floor or others",
		Long: `Sends the same calls to the cluster of --data and to those of --against, by turns, and prints what a call costs each: the processor time
of the Region's nodes and of the client, how long it took, and memory. A cluster is called at the port of the node that leads its first
Region. A ratio is to the first of --against, round by round: the median, with the least and the greatest.

"floor" is a server that does only what cannot be left out: HTTP, for changes an entry in a Raft log, for Sign a signature.

--against also takes the address of any other server with this API. If it is on this machine, its processor time and memory are measured, too.

--beside does something else to the cluster in every other turn, and compares it with itself: another account's flood of calls, big policies,
RSA keys or many keys that are made.

The clusters get new keys. To compare two versions of Meridian, start a cluster with each.`,
		Example: `  meridian bench --report bench.html
  meridian bench --data /tmp/new --against /tmp/old --rounds 9
  meridian bench --against floor,http://127.0.0.1:8080 --front --report bench.html
  meridian bench --beside flood,rsa --calls Encrypt`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			kinds, err := selectByName("--calls", o.calls, bench.Kinds(), func(k bench.Kind) string { return k.Name })
			if err != nil {
				return err
			}
			if len(o.beside) > 0 && cmd.Flags().Changed("against") {
				return fmt.Errorf("%w: --beside compares the cluster with itself: leave out --against", cluster.ErrUsage)
			}
			servers, cleanup, err := a.benchTargets(cmd.Context(), &o)
			if err != nil {
				return err
			}
			return errors.Join(a.runBench(cmd.Context(), &o, kinds, servers), cleanup())
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&o.against, "against", []string{baselineName}, "what to compare with: floor, folders of other running clusters, or addresses such as http://127.0.0.1:8080")
	f.StringSliceVar(&o.calls, "calls", nil, "operations to measure (default all: "+strings.Join(kindNames(), ", ")+")")
	f.StringSliceVar(&o.beside, "beside", nil, "what others do meanwhile: "+strings.Join(slices.Sorted(maps.Keys(bench.Troubles())), ", "))
	f.BoolVar(&o.front, "front", false, "call through the front door, and count what it takes")
	f.StringVar(&o.report, "report", "", "write a page with tables and curves into this file")
	f.IntVar(&o.Connections, "clients", 64, "how many clients call at a time")
	f.IntVar(&o.Rounds, "rounds", 5, "how many turns each cluster has")
	f.DurationVar(&o.Turn, "turn", 2*time.Second, "how long a turn lasts")
	return cmd
}

func kindNames() (names []string) {
	for _, k := range bench.Kinds() {
		names = append(names, k.Name)
	}
	return names
}

// selectByName returns the items with the given names, or all items if names is empty.
func selectByName[T any](flag string, names []string, all []T, name func(T) string) (selected []T, err error) {
	if len(names) == 0 {
		return all, nil
	}
	for _, n := range names {
		i := slices.IndexFunc(all, func(t T) bool { return name(t) == n })
		if i < 0 {
			var known []string
			for _, t := range all {
				known = append(known, name(t))
			}
			return nil, fmt.Errorf("%w: %s %.80q is not one of %s%s", cluster.ErrUsage, flag, n, strings.Join(known, ", "), typo.Hint(n, known))
		}
		selected = append(selected, all[i])
	}
	return selected, nil
}

// benchTargets returns the servers to benchmark. The first is the reference for ratios. cleanup
// stops the baseline server if one was started.
func (a *app) benchTargets(ctx context.Context, o *benchFlags) (servers []bench.Server, cleanup func() error, err error) {
	cleanup = func() error { return nil }
	own, err := a.clusterTarget(ctx, a.dataDir(), o.front)
	if err != nil {
		return nil, nil, err
	}
	if len(o.beside) > 0 {
		names, err := selectByName("--beside", o.beside, slices.Sorted(maps.Keys(bench.Troubles())), func(s string) string { return s })
		if err != nil {
			return nil, nil, err
		}
		servers = append(servers, own)
		for _, name := range names {
			own.Name, own.Beside = "beside "+name, bench.Troubles()[name]
			servers = append(servers, own)
		}
		return servers, cleanup, nil
	}
	startBaseline := sync.OnceValues(func() (bench.Server, error) {
		program, err := process.ThisProgram()
		if err != nil {
			return bench.Server{}, err
		}
		s, stop, err := bench.StartFloor(ctx, program.Path, baselineName)
		if err == nil {
			cleanup = stop
		}
		return s, err
	})
	for _, other := range o.against {
		var s bench.Server
		addr, isURL := strings.CutPrefix(other, "http://")
		switch {
		case isURL:
			s = bench.Server{Name: other, Addr: strings.TrimSuffix(addr, "/"), Region: own.Region}
			if host, port, err := net.SplitHostPort(s.Addr); err == nil && host == cluster.DefaultHost {
				s.Processes = bench.ProcessesAt(port)
			}
		case other == baselineName:
			s, err = startBaseline()
		default:
			s, err = a.clusterTarget(ctx, other, o.front)
		}
		if err != nil {
			return nil, nil, errors.Join(err, cleanup())
		}
		servers = append(servers, s)
	}
	return append(servers, own), cleanup, nil
}

// runBench benchmarks each kind of request on all servers and prints the results.
func (a *app) runBench(ctx context.Context, o *benchFlags, kinds []bench.Kind, servers []bench.Server) error {
	var all []bench.Result
	var text strings.Builder
	for _, kind := range kinds {
		a.note("measure %s", kind.Name)
		r, err := bench.Run(ctx, o.Options, kind, servers)
		if err != nil {
			return err
		}
		all = append(all, r)
		text.WriteString(r.Table())
	}
	if o.report != "" {
		if err := writeReport(o.report, func(w io.Writer) error { return bench.WritePage(w, all) }); err != nil {
			return err
		}
		a.note("%s shows it all", o.report)
	}
	return a.show(all, text.String())
}

// clusterTarget returns the benchmark target for the cluster in dir: the leader of its first
// Region, or its front door (gateway) if front is set.
func (a *app) clusterTarget(ctx context.Context, dir string, front bool) (s bench.Server, err error) {
	c, err := client.Open(dir, a.note)
	if err != nil {
		return s, err
	}
	status, err := c.Status(ctx)
	if err != nil {
		return s, err
	}
	region := status.Regions[0]
	s = bench.Server{Name: dir, Region: region.Region}
	for _, n := range region.Nodes {
		if n.PID != 0 {
			s.Processes = append(s.Processes, n.PID)
		}
		if n.Name == region.Leader {
			s.Addr = strings.TrimPrefix(n.Endpoint, "http://")
		}
	}
	if front {
		if !slices.Contains(s.Processes, status.FrontPID) { // under `serve`, the front door shares the nodes' process
			s.Processes = append(s.Processes, status.FrontPID)
		}
		s.Addr = strings.TrimPrefix(status.Endpoint, "http://")
	}
	if s.Addr == "" {
		return s, fmt.Errorf("%w: %s of the cluster in %s has no leader", cluster.ErrUnknown, region.Region, dir)
	}
	return s, nil
}
