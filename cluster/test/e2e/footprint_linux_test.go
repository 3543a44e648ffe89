package e2e

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/compare/bench"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/test/clustertest"
	"github.com/meridian-kms/meridian/internal/procstat"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/awsregion"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// TestFootprint implements `make footprint`. It measures the row groups in MERIDIAN_FOOTPRINT for
// the current binary, the earlier release in MERIDIAN_BEFORE, the local-kms binary in
// MERIDIAN_LOCAL_KMS and the moto_server in MERIDIAN_MOTO, and prints a Markdown table. It does not
// assert on the results.
func TestFootprint(t *testing.T) {
	skipIfShort(t)
	selected := os.Getenv("MERIDIAN_FOOTPRINT")
	if selected == "" {
		t.Skip("benchmark; run `make footprint`")
	}
	f := &footprint{
		rounds: sizetest.Budget(t, 3),
		idle:   time.Duration(setting(t, "MERIDIAN_IDLE_SECONDS", 5)) * time.Second,
	}
	for _, s := range []subject{{localKMS, os.Getenv("MERIDIAN_LOCAL_KMS")}, {earlier, previousBinary()}, {current, program}} {
		if s.path == "" {
			continue
		}
		_, err := exec.LookPath(s.path)
		ok(t, err)
		if f.all = append(f.all, s); s.name != localKMS {
			f.meridians = append(f.meridians, s)
		}
	}
	withMoto := f.all
	if path := os.Getenv("MERIDIAN_MOTO"); path != "" {
		withMoto = append([]subject{{moto, path}}, f.all...)
	}
	groups := map[string]func(*testing.T){
		"waits":   interleave(withMoto, f.rounds, f.measureWaits),
		"resets":  interleave(f.meridians, 1, f.measureResetMemory),
		"start":   interleave(f.all, 5*f.rounds, f.measureStart), // starts are quick and vary widely
		"serve":   interleave(f.all, f.rounds, f.measureServe),
		"named":   interleave(f.meridians, f.rounds, f.measureNamedRegions),
		"unnamed": interleave(f.meridians, f.rounds, f.measureUnnamedRegions),
		"up":      interleave(f.meridians, f.rounds, f.measureUp),
		"seed":    interleave(f.meridians, f.rounds, f.measureSeeding),
		"replica": interleave(f.meridians, f.rounds, f.measureReplica),
		"writes":  f.measureWrites,

		"lifecycle":  interleave(f.meridians, f.rounds, f.measureLifecycle),
		"evacuation": interleave(f.meridians, f.rounds, f.measureEvacuation),
		"crowd":      interleave(f.meridians, f.rounds, f.measureCrowdAtServe),
		"crowd-up":   interleave(f.meridians, f.rounds, f.measureCrowdAtUp),
	}
	names := strings.Split(selected, ",")
	for _, name := range names {
		if groups[name] == nil {
			t.Fatalf("unknown row group %q; choose from %s", name, strings.Join(slices.Sorted(maps.Keys(groups)), ","))
		}
	}
	for _, name := range names {
		t.Run(name, groups[name])
	}
	fmt.Printf("\n%s\n", f.markdown())
}

// footprint holds the settings and results of TestFootprint.
type footprint struct {
	footprintTable
	all, meridians []subject // with and without local-kms
	rounds         int
	idle           time.Duration // length of an idle measurement
}

// A subject is a program to measure.
type subject struct{ name, path string }

// interleave returns a test that measures each subject once per round, rotating their order. Each
// measurement is a subtest, so its servers stop before the next one starts.
func interleave(subjects []subject, rounds int, measure func(*testing.T, subject)) func(*testing.T) {
	return func(t *testing.T) {
		for round := range rounds {
			for i := range subjects {
				s := subjects[(i+round)%len(subjects)]
				if !t.Run(s.name, func(t *testing.T) { measure(t, s) }) {
					return // a missing sample would pair the wrong rounds
				}
			}
		}
	}
}

// measuredServer is a running `meridian serve`, local-kms or moto.
type measuredServer struct {
	t       *testing.T
	pid     int
	addr    string
	started time.Time
}

// start starts a server on free ports and waits until it is ready. args are flags of
// `meridian serve`. The server stops when the test ends.
func (s subject) start(t *testing.T, args ...string) *measuredServer {
	if s.name == localKMS || s.name == moto {
		return s.startEmulator(t)
	}
	cmd := exec.Command(s.path, append([]string{"serve", "--listen", "127.0.0.1:0", "-o", "json"}, args...)...)
	cmd.Env = cleanEnv()
	stdout, err := cmd.StdoutPipe()
	ok(t, err)
	stderr, err := cmd.StderrPipe()
	ok(t, err)
	server := launch(t, cmd)
	var log strings.Builder
	for lines := bufio.NewScanner(stderr); lines.Scan(); fmt.Fprintln(&log, lines.Text()) {
		if lines.Text() == "Ready." {
			go func() { _, _ = io.Copy(io.Discard, stderr) }() // a full pipe would block the server
			var out struct{ Endpoint string }
			ok(t, json.NewDecoder(stdout).Decode(&out))
			server.addr = strings.TrimPrefix(out.Endpoint, "http://")
			return server
		}
	}
	t.Fatalf("serve exited before it was ready:\n%s", &log)
	return nil
}

func (s subject) startEmulator(t *testing.T) *measuredServer {
	port, dir := clustertest.FreePort(t, 0, 0), t.TempDir()
	cmd := exec.Command(s.path)
	if s.name == moto {
		cmd.Args = append(cmd.Args, "--host", "127.0.0.1", "--port", strconv.Itoa(port))
	}
	cmd.Env = append(cleanEnv(), "PORT="+strconv.Itoa(port), "KMS_REGION="+east, "KMS_DATA_PATH="+dir, "KMS_SEED_PATH="+filepath.Join(dir, "none.yaml"))
	server := launch(t, cmd)
	server.addr = address(port)
	for ; ; <-time.After(time.Millisecond) { // kmstest.Eventually polls too rarely to time a start
		conn, err := net.Dial("tcp", server.addr)
		if err == nil {
			conn.Close()
			return server
		}
		if time.Since(server.started) > 30*time.Second {
			t.Fatalf("%s does not listen on port %d: %v", s.path, port, err)
		}
	}
}

func launch(t *testing.T, cmd *exec.Cmd) *measuredServer {
	started := time.Now()
	ok(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // lets serve remove its temporary directory
		_ = cmd.Wait()                          // local-kms exits with the signal
	})
	return &measuredServer{t: t, pid: cmd.Process.Pid, started: started}
}

func (s *measuredServer) client(region string) kmstest.User {
	return kmstest.At(s.t, httpClient, region, s.addr).Trying(1)
}

// firstKey creates a key and returns the milliseconds since the process started.
func (s *measuredServer) firstKey() float64 {
	s.client(east).Make(false)
	return millisecondsSince(s.started)
}

func millisecondsSince(t time.Time) float64 { return 1000 * time.Since(t).Seconds() }

func cpuSeconds(t *testing.T, pids ...int) (sum float64) {
	for _, pid := range pids {
		used, err := procstat.CPUTime(pid)
		ok(t, err)
		sum += used.Seconds()
	}
	return sum
}

// idleCores returns the average CPU use of the processes over one idle period. It first lets the
// background work of earlier requests finish.
func (f *footprint) idleCores(t *testing.T, pids ...int) float64 {
	<-time.After(f.idle / 3)
	began, before := time.Now(), cpuSeconds(t, pids...)
	<-time.After(f.idle)
	return (cpuSeconds(t, pids...) - before) / time.Since(began).Seconds()
}

// measureIdleServer records a server's idle CPU use and memory.
func (f *footprint) measureIdleServer(label string, s subject, server *measuredServer) {
	f.add(label+": idle CPU, cores", s.name, f.idleCores(server.t, server.pid))
	memory, _, err := procstat.ResidentMemory(server.pid)
	ok(server.t, err)
	f.add(label+": anonymous memory, MiB", s.name, float64(memory)/(1<<20))
}

// portCounter returns a function that counts the TCP listeners opened since portCounter was called.
// It cannot attribute them to a process, because only root may list a node's file descriptors.
func portCounter() func() float64 {
	before := procstat.Listeners()
	return func() (opened float64) {
		for socket := range procstat.Listeners() {
			if before[socket] == 0 {
				opened++
			}
		}
		return opened
	}
}

func (f *footprint) measureStart(t *testing.T, s subject) {
	f.add("`serve`: first key, ms", s.name, s.start(t).firstKey())
}

func (f *footprint) measureServe(t *testing.T, s subject) {
	ports := portCounter()
	server := s.start(t)
	server.client(east).Make(false)
	f.measureIdleServer("`serve` with one key", s, server)
	if s.name != localKMS { // it has one Region
		server.client(east).Replicate(server.client(east).Make(true), server.client(west))
		f.measureIdleServer("`serve` with a replica", s, server)
	}
	f.add("`serve`: listening TCP ports", s.name, ports())
}

// commercialRegions returns the first n Regions of the partition "aws", starting with the defaults.
func commercialRegions(n int) []string {
	others := slices.DeleteFunc(awsregion.Names(), func(r string) bool {
		return arn.PartitionOf(r) != "aws" || slices.Contains(regions(), r)
	})
	return append(regions(), others...)[:n]
}

func (f *footprint) measureNamedRegions(t *testing.T, s subject) {
	const label = "`serve`, 17 named Regions"
	ports := portCounter()
	server := s.start(t, "--regions", strings.Join(commercialRegions(17), ","))
	f.add(label+": first key, ms", s.name, server.firstKey())
	server.client(east).Replicate(server.client(east).Make(true), server.client(west))
	f.measureIdleServer(label, s, server)
	f.add(label+": listening TCP ports", s.name, ports())
}

// measureUnnamedRegions times the first CreateKey in each Region that serve starts on demand. For a
// release that rejects such Regions it records the time to its first key instead, since its users
// have to restart the server.
func (f *footprint) measureUnnamedRegions(t *testing.T, s subject) {
	server := s.start(t)
	restart := server.firstKey()
	var took []float64
	for _, region := range commercialRegions(34)[3:] {
		began := time.Now()
		_, err := server.client(region).CreateKey(t.Context(), &kms.CreateKeyInput{})
		if s.name == earlier && kmstest.Code(err) != "" {
			took = append(took, restart)
			continue
		}
		ok(t, err)
		took = append(took, millisecondsSince(began))
	}
	for i, took := range [][]float64{took[:12], took[12:]} {
		label := "First key in unnamed Regions " + []string{"4 to 15", "16 to 34"}[i] + " (if rejected, in a new `serve`)"
		f.add(label+": median, ms", s.name, bench.SpreadOf(took).Median)
		f.add(label+": slowest, ms", s.name, slices.Max(took))
	}
}

// measureUp measures the idle CPU use of all processes of a default cluster. It then times the
// first write in each Region together with a linearizable read of it at a follower.
func (f *footprint) measureUp(t *testing.T, s subject) {
	c := newCluster(t, len(regions()), nodes)
	c.binary = s.path
	f.add("`up --detach`, nine nodes, ms", s.name, timed(func() { c.up(regions(), nodes) }))
	c.retryingClient(east).Replicate(c.retryingClient(east).Make(true), c.retryingClient(west))
	status := c.status(t) // before the idle period, because a status request could wake the nodes
	pids := []int{status.SupervisorPID, status.GatewayPID}
	followers := map[string]string{}
	for _, r := range status.Regions {
		for i, n := range r.Nodes {
			if pids = append(pids, n.PID); n.Role != adminapi.Leader {
				followers[r.Region] = c.node(r.Region, i+1)
			}
		}
	}
	slices.Sort(pids)
	if pids[0] == 0 {
		t.Fatalf("a process of the cluster is not running: %+v", status)
	}
	<-time.After(f.idle) // a longer idle period for the reads below
	f.add("`up`, nine nodes, with a replica: idle CPU, cores", s.name, f.idleCores(t, slices.Compact(pids)...))
	for _, region := range regions() {
		writer, reader := c.clientAt(region, c.gatewayAddr(), 1), c.clientAt(region, followers[region], 1)
		began := time.Now()
		_, err := reader.Describe(writer.Make(false))
		ok(t, err)
		f.add("`up`, after idling: a write, then a read at a follower, ms", s.name, millisecondsSince(began))
	}
	f.add("`down`, nine nodes, ms", s.name, timed(func() { c.do(t, "down") }))
}

func (f *footprint) measureSeeding(t *testing.T, s subject) {
	for _, file := range []struct {
		label, entry string
		keys         int
	}{
		{"10,000 keys with aliases", "{keyId: 00000000-0000-4000-8000-%012[1]d, aliases: [alias/key-%[1]d]}", 10_000},
		{"200 keys with replicas", "{keyId: mrk-%032d, replicas: [{region: " + west + "}]}", 200},
	} {
		text := []byte("keys:\n")
		for i := range file.keys {
			text = fmt.Appendf(text, "  - "+file.entry+"\n", i)
		}
		path := filepath.Join(t.TempDir(), "keys.yaml")
		ok(t, os.WriteFile(path, text, 0o600))
		t.Run(strconv.Itoa(file.keys), func(t *testing.T) {
			server := s.start(t, "--seed-file", path)
			f.add("Seeding "+file.label+": elapsed, s", s.name, time.Since(server.started).Seconds())
			f.add("Seeding "+file.label+": CPU, s", s.name, cpuSeconds(t, server.pid))
		})
	}
}

func (f *footprint) measureReplica(t *testing.T, s subject) {
	f.add("`up`, a key with one replica: CPU, ms", s.name, 1000*startPair(t, s.path).measureReplicaLag(t, 500))
}

// measureWrites runs two workloads of `meridian bench` against the gateway of serve.
func (f *footprint) measureWrites(t *testing.T) {
	for _, kind := range bench.Workloads() {
		if kind.Name != "UpdateAlias" && kind.Name != "CreateKey" {
			continue
		}
		t.Run(kind.Name, func(t *testing.T) {
			var servers []bench.Server
			for _, s := range f.all {
				servers = append(servers, bench.Server{Name: s.name, Addr: s.start(t).addr, Region: east})
			}
			result, err := bench.Run(t.Context(), bench.Options{Rounds: f.rounds, RoundTime: 1500 * time.Millisecond}, kind, servers)
			ok(t, err)
			first := result.Scores[0]
			for _, score := range result.Scores {
				for round, result := range score.Rounds {
					f.add("`serve`: "+kind.Name+" per second", score.Server, result.PerSecond)
					if first.Server == localKMS {
						f.add("`serve`: "+kind.Name+" per second, as a share of local-kms's", score.Server, result.PerSecond/first.Rounds[round].PerSecond)
					}
				}
			}
		})
	}
}
