package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// A loadTarget is a server with two Regions whose CPU time is measured under load.
type loadTarget struct {
	t    *testing.T
	addr string
	pids []int
	http *http.Client
}

func newLoadTarget(t *testing.T, addr string, pids ...int) *loadTarget {
	transport := &http.Transport{MaxIdleConnsPerHost: 300} // a connection for each client
	t.Cleanup(transport.CloseIdleConnections)
	return &loadTarget{t: t, addr: addr, pids: pids, http: &http.Client{Transport: transport}}
}

func (s subject) startLoadTarget(t *testing.T) *loadTarget {
	server := s.start(t, "--regions", east+","+west)
	return newLoadTarget(t, server.addr, server.pid)
}

// client returns a client that makes three attempts, as most AWS SDKs do.
func (l *loadTarget) client(region string) kmstest.User {
	return kmstest.At(l.t, l.http, region, l.addr).Trying(3)
}

// forEach calls f for each of n keys from the given number of clients, and returns how many calls succeeded.
func forEach(n, clients int, f func(i int) error) int {
	var succeeded atomic.Int64
	var g errgroup.Group
	g.SetLimit(clients)
	for i := range n {
		g.Go(func() error {
			if err := f(i); err == nil {
				succeeded.Add(1)
			}
			return nil
		})
	}
	_ = g.Wait() // the calls return no errors
	return int(succeeded.Load())
}

func (l *loadTarget) createKeys(n int) []string {
	keys, client := make([]string, n), l.client(east)
	created := forEach(n, 30, func(i int) error {
		out, err := client.CreateKey(l.t.Context(), &kms.CreateKeyInput{MultiRegion: new(true)})
		if err == nil {
			keys[i] = *out.KeyMetadata.KeyId
		}
		return err
	})
	if created < n {
		l.t.Fatalf("only %d of %d keys were created", created, n)
	}
	return keys
}

// replicate calls ReplicateKey for each key, and returns how many calls succeeded.
func (l *loadTarget) replicate(keys []string, clients int) int {
	client := l.client(east)
	return forEach(len(keys), clients, func(i int) error {
		_, err := client.ReplicateKey(l.t.Context(), &kms.ReplicateKeyInput{KeyId: &keys[i], ReplicaRegion: new(west)})
		return err
	})
}

// cpuUntilConverged returns the CPU time in seconds that the server takes for f and the replication that follows.
func (l *loadTarget) cpuUntilConverged(f func()) float64 {
	before := cpuSeconds(l.t, l.pids...)
	f()
	l.awaitConvergence()
	return cpuSeconds(l.t, l.pids...) - before
}

func (l *loadTarget) awaitConvergence() {
	resp, err := l.http.Post("http://"+l.addr+"/_meridian/v1/converge", "application/json", strings.NewReader(`{"timeout": "10m"}`))
	ok(l.t, err)
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusNoContent {
		l.t.Fatalf("the wait for convergence returned %s", resp.Status)
	}
}

// measureEvacuation moves all primaries out of a small and a large Region. With the current binary, all of them
// must arrive.
func (f *footprint) measureEvacuation(t *testing.T, s subject) {
	var perKey []float64
	for _, n := range []int{500, 5000} {
		t.Run(strconv.Itoa(n), func(t *testing.T) {
			l := s.startLoadTarget(t)
			keys := l.createKeys(n)
			l.cpuUntilConverged(func() { l.replicate(keys, 30) })
			from, to := l.client(east), l.client(west)
			cpu := l.cpuUntilConverged(func() {
				forEach(n, 100, func(i int) error {
					_, err := from.UpdatePrimaryRegion(t.Context(), &kms.UpdatePrimaryRegionInput{KeyId: &keys[i], PrimaryRegion: new(west)})
					return err
				})
			})
			moved := forEach(n, 30, func(i int) error {
				m, err := to.Describe(keys[i])
				if err == nil && (!m.Enabled || *m.MultiRegionConfiguration.PrimaryKey.Region != west) {
					return fmt.Errorf("%s has not moved", keys[i])
				}
				return err
			})
			if moved < n && s.name == current {
				t.Errorf("only %d of %d primaries have moved", moved, n)
			}
			perKey = append(perKey, 1000*cpu/float64(n))
			f.add(fmt.Sprintf("Evacuating %d keys: primaries moved", n), s.name, float64(moved))
			f.add(fmt.Sprintf("Evacuating %d keys: CPU per key, ms", n), s.name, 1000*cpu/float64(n))
		})
	}
	if len(perKey) == 2 {
		f.add("Evacuating: CPU per key, 5000 keys / 500 keys", s.name, perKey[1]/perKey[0])
	}
}

func (f *footprint) measureCrowdAtServe(t *testing.T, s subject) {
	f.measureCrowd("`serve`", s, s.startLoadTarget(t))
}

func (f *footprint) measureCrowdAtUp(t *testing.T, s subject) {
	c := newCluster(t, 2, nodes)
	c.binary = s.path
	c.up([]string{east, west}, nodes)
	status := c.status(t)
	pids := []int{status.SupervisorPID, status.GatewayPID}
	for _, r := range status.Regions {
		for _, n := range r.Nodes {
			pids = append(pids, n.PID)
		}
	}
	slices.Sort(pids)
	f.measureCrowd("`up`", s, newLoadTarget(t, c.gatewayAddr(), slices.Compact(pids)...))

	var terms uint64
	for i, r := range c.status(t).Regions {
		terms += r.Term - status.Regions[i].Term
	}
	f.add("`up`: elections during the ReplicateKey calls", s.name, float64(terms))
}

// measureCrowd compares the successful ReplicateKey calls per CPU-second of 30 and of 300 clients. The CPU time
// includes the replication. The order of the turns cancels out the growth of the Regions.
func (f *footprint) measureCrowd(label string, s subject, l *loadTarget) {
	const keysPerRound = 600
	succeeded, cpu := map[int]float64{}, map[int]float64{}
	for _, clients := range []int{30, 300, 300, 30} {
		keys := l.createKeys(keysPerRound)
		cpu[clients] += l.cpuUntilConverged(func() { succeeded[clients] += float64(l.replicate(keys, clients)) })
	}
	rate := func(clients int) float64 { return succeeded[clients] / cpu[clients] }
	f.add(label+": ReplicateKey per CPU-second, 30 clients", s.name, rate(30))
	f.add(label+": ReplicateKey per CPU-second, 300 clients", s.name, rate(300))
	f.add(label+": ReplicateKey per CPU-second, 300 clients / 30 clients", s.name, rate(300)/rate(30))
	f.add(label+": failed ReplicateKey calls of 300 clients", s.name, 2*keysPerRound-succeeded[300])
}
