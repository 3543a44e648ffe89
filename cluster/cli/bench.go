package cli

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

	"github.com/meridian-kms/meridian/cluster/compare/bench"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/typo"
)

// benchFlags holds the flags of `meridian bench`.
type benchFlags struct {
	bench.Options
	against    []string
	calls      []string
	beside     []string
	report     string // path of the HTML report
	viaGateway bool
}

func (a *app) bench() *cobra.Command {
	var o benchFlags
	cmd := a.declare(traits{handlesSignal: true, survivesClosedPipe: true}, &cobra.Command{
		Use:   "bench",
		Short: "Benchmark a running cluster against a baseline or other servers",
		Long: `Sends the same requests to the cluster in --data and to each server in --against, in alternating
rounds. Reports latency, memory use, and the CPU time per request of the Region's nodes and of
the client. Without --gateway, requests go directly to the leader of the cluster's first Region.
Ratios are relative to the first server in --against and show the median, minimum and maximum
over the rounds.

The default for --against, "floor", is a baseline server that does only the unavoidable work:
HTTP, a Raft log entry for writes, and a signature for Sign. --against also accepts the URL of
any server with the KMS API; if it is local, its CPU time and memory are measured too. To
compare two Meridian versions, start a cluster with each.

--beside measures performance isolation. It compares the cluster with itself under a background
workload: a request flood from another account, large policies, RSA key generation, or bulk key
creation.

The benchmark creates keys in each cluster, in accounts of its own: 777788880000 and, for
--beside, 777788889999.`,
		Example: `  meridian bench --report bench.html
  meridian bench --data /tmp/new --against /tmp/old --rounds 9
  meridian bench --against floor,http://127.0.0.1:8080 --gateway --report bench.html
  meridian bench --beside flood,rsa --operation Encrypt`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			kindName := func(w bench.Workload) string { return w.Name }
			kinds, err := selectByName("--operation", o.calls, bench.Workloads(), kindName)
			if err != nil {
				return err
			}
			if len(o.beside) > 0 && cmd.Flags().Changed("against") {
				return fmt.Errorf("%w: --beside and --against cannot be used together", operate.ErrUsage)
			}
			servers, cleanup, err := a.benchTargets(cmd.Context(), &o)
			if err != nil {
				return err
			}
			return errors.Join(a.runBench(cmd.Context(), &o, kinds, servers), cleanup())
		},
	})
	f := cmd.Flags()
	f.StringSliceVar(&o.against, "against", []string{baselineName},
		"servers to compare with: floor (the built-in baseline), data directories of running clusters, "+
			"or URLs such as http://127.0.0.1:8080")
	f.StringSliceVar(&o.calls, "operation", nil,
		"operations to measure (default all: "+strings.Join(kindNames(), ", ")+")")
	_ = cmd.RegisterFlagCompletionFunc("operation", complete(fixedValues(kindNames()...), noFiles))
	f.StringSliceVar(&o.beside, "beside", nil,
		"background workloads to run during the benchmark: "+strings.Join(backgroundLoadNames(), ", "))
	f.BoolVar(&o.viaGateway, "gateway", false, "send requests through the gateway and include its cost")
	f.StringVar(&o.report, "report", "", "write an HTML report with tables and charts to this file")
	f.IntVar(&o.Connections, "clients", 64, "number of concurrent clients")
	f.IntVar(&o.Rounds, "rounds", 5, "number of measurement rounds per server")
	f.DurationVar(&o.RoundTime, "turn", 2*time.Second, "duration of each round, per server")
	return cmd
}

func kindNames() (names []string) {
	for _, k := range bench.Workloads() {
		names = append(names, k.Name)
	}
	return names
}

func backgroundLoadNames() []string {
	return slices.Sorted(maps.Keys(bench.BackgroundLoads()))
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
			return nil, fmt.Errorf("%w: %s %.80q is not one of %s%s",
				operate.ErrUsage, flag, n, strings.Join(known, ", "), typo.Hint(n, known))
		}
		selected = append(selected, all[i])
	}
	return selected, nil
}

// benchTargets returns the servers to benchmark: those in --against and then the cluster in --data or,
// with --beside, that cluster without and with each background load. The first is the reference for
// ratios.
//
// An entry of --against is a URL, the data directory of another cluster, or baselineName. The baseline is
// a minimal server that does only the unavoidable work. It is started here, and cleanup stops it.
func (a *app) benchTargets(
	ctx context.Context, f *benchFlags,
) (servers []bench.Server, cleanup func() error, err error) {
	cleanup = func() error { return nil }
	dir, err := a.requireDataDir()
	if err != nil {
		return nil, nil, err
	}
	own, err := a.clusterTarget(ctx, dir, f.viaGateway)
	if err != nil {
		return nil, nil, err
	}
	if len(f.beside) > 0 {
		servers, err = withBackgroundLoads(own, f.beside)
		return servers, cleanup, err
	}
	// Start the baseline only once, even if --against repeats it, because cleanup stops a single process.
	startBaseline := sync.OnceValues(func() (bench.Server, error) {
		program, err := process.ThisProgram()
		if err != nil {
			return bench.Server{}, err
		}
		s, stop, err := bench.StartBaseline(ctx, program.Path, baselineName)
		if err == nil {
			cleanup = stop
		}
		return s, err
	})
	for _, other := range f.against {
		var s bench.Server
		addr, isURL := strings.CutPrefix(other, "http://")
		switch {
		case isURL:
			s = bench.Server{Name: other, Addr: strings.TrimSuffix(addr, "/"), Region: own.Region}
			s.Processes = localProcessesAt(s.Addr) // to measure their CPU time and memory
		case other == baselineName:
			s, err = startBaseline()
		default:
			s, err = a.clusterTarget(ctx, other, f.viaGateway)
		}
		if err != nil {
			return nil, nil, errors.Join(err, cleanup())
		}
		servers = append(servers, s)
	}
	return append(servers, own), cleanup, nil
}

// runBench benchmarks each kind of request on all servers and prints the results.
func (a *app) runBench(ctx context.Context, f *benchFlags, kinds []bench.Workload, servers []bench.Server) error {
	var all []bench.Result
	var text strings.Builder
	for _, kind := range kinds {
		a.note("benchmarking %s", kind.Name)
		r, err := bench.Run(ctx, f.Options, kind, servers)
		if err != nil {
			return err
		}
		all = append(all, r)
		text.WriteString(r.Table())
	}
	if f.report != "" {
		if err := writeReport(f.report, func(w io.Writer) error { return bench.WritePage(w, all) }); err != nil {
			return err
		}
		a.note("wrote the report to %s", f.report)
	}
	return a.show(all, text.String())
}

// withBackgroundLoads returns server, followed by one copy of it for each of the named background loads.
func withBackgroundLoads(server bench.Server, loads []string) ([]bench.Server, error) {
	names, err := selectByName("--beside", loads, backgroundLoadNames(), func(s string) string { return s })
	if err != nil {
		return nil, err
	}
	servers := []bench.Server{server}
	for _, name := range names {
		loaded := server
		loaded.Name = "beside " + name
		loaded.Background = bench.BackgroundLoads()[name]
		servers = append(servers, loaded)
	}
	return servers, nil
}

// localProcessesAt returns the IDs of the processes that listen on addr, or nil if addr is not local.
func localProcessesAt(addr string) []int {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || host != operate.DefaultHost {
		return nil
	}
	return bench.ProcessesAt(port)
}

// clusterTarget returns the benchmark target for the cluster in dir: the leader of its first
// Region, or its gateway if viaGateway is set.
func (a *app) clusterTarget(ctx context.Context, dir string, viaGateway bool) (s bench.Server, err error) {
	c, err := client.Open(dir, a.note)
	if err != nil {
		return s, err
	}
	if err := client.CheckPortOwner(ctx, c); err != nil {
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
	if viaGateway {
		if !slices.Contains(s.Processes, status.GatewayPID) { // under `serve`, the gateway shares the nodes' process
			s.Processes = append(s.Processes, status.GatewayPID)
		}
		s.Addr = strings.TrimPrefix(status.Endpoint, "http://")
	}
	if s.Addr == "" {
		return s, fmt.Errorf("%w: Region %s of the cluster in %s has no leader", operate.ErrUnknown, region.Region, dir)
	}
	return s, nil
}
