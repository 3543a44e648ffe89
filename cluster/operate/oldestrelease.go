package operate

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strconv"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/errkind"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// The oldest release beside which this binary runs is the previous one. Feature levels cannot enforce that, because
// several releases share a level.
const oldestMajor, oldestMinor = 1, 12

// releaseVersion matches versions such as 1.9.0, v1.9.0 and 1.9.0+91b3d54d, but no commit or Go pseudo-version.
var releaseVersion = regexp.MustCompile(`^v?(\d{1,9})\.(\d{1,9})\.\d+(?:\+[\w.-]*)?$`)

// tooOld reports whether version names a release before the oldest supported one. An unknown version does not.
func tooOld(version string) bool {
	match := releaseVersion.FindStringSubmatch(version)
	if match == nil {
		return false
	}
	major, _ := strconv.Atoi(match[1]) // the pattern admits only short numbers
	minor, _ := strconv.Atoi(match[2])
	return major < oldestMajor || (major == oldestMajor && minor < oldestMinor)
}

// admitStart must precede any command's first change if that command starts a node. It rejects a start beside a
// process that is too old, and gives a stopped cluster of the first release its certificate authority.
func (c *Cluster) admitStart(ctx context.Context) error {
	if err := c.checkReleases(ctx); err != nil {
		return err
	}
	if err := c.EndDropIn(); err != nil {
		return err
	}
	return c.ensureAuthority(c.anyRunning)
}

// checkReleases returns an error if a running process reports a release that is too old, or has no authentication.
func (c *Cluster) checkReleases(ctx context.Context) error {
	file := c.snapshot()
	if len(file.Authority) == 0 && c.anyRunning() {
		return errUnauthenticated(file)
	}

	// A single process starts its own nodes, whichever binary asks it to, so only remote nodes can differ from it.
	separate := c.Program.Runner == nil
	var peers []peer
	for _, r := range file.Regions {
		for _, n := range r.Nodes {
			if !separate && !n.Remote {
				continue
			}
			peers = append(peers, peer{"node " + n.Name, func() string {
				status, err := c.Client().NodeStatus(ctx, n.Name)
				if err != nil {
					return ""
				}
				return status.Version
			}})
		}
	}
	if separate && process.Gateway(c.Dir).Running() { // a rolling restart leaves it on its release
		peers = append(peers, peer{"the gateway", func() string {
			return buildInfo(ctx, c.Program.Network, file.Addr(file.Port))["version"]
		}})
	}
	return checkPeers(file, peers)
}

// CheckJoinedStart returns an error if the named node belongs to a machine that has joined a cluster, and another node
// reports a release that is too old. No command of the coordinator host precedes such a start. The machine cannot use
// the admin API, so it reads the nodes' metrics.
func CheckJoinedStart(ctx context.Context, c *client.Client, name string) error {
	if _, err := os.Stat(c.Dir.JoinedCert()); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	var peers []peer
	for _, r := range c.Layout.Regions {
		for _, n := range r.Nodes {
			if n.Name == name {
				continue
			}
			peers = append(peers, peer{"node " + n.Name, func() string {
				labels := buildInfo(ctx, c.Network, n.KMS)
				if labels["node"] != n.Name { // another process has that address now
					return ""
				}
				return labels["version"]
			}})
		}
	}
	return checkPeers(c.Layout, peers)
}

// A peer is a process that may be running.
type peer struct {
	name    string
	version func() string // empty if the process does not respond
}

// checkPeers queries the peers concurrently, and returns an error for the first in the list that is too old.
func checkPeers(file *layout.Cluster, peers []peer) error {
	versions := make([]string, len(peers))
	var g errgroup.Group
	for i, p := range peers {
		g.Go(func() error {
			versions[i] = p.version()
			return nil
		})
	}
	_ = g.Wait() // no query returns an error

	for i, version := range versions {
		if tooOld(version) {
			return errTooOld(file, fmt.Sprintf("%s runs release %s", peers[i].name, version))
		}
	}
	return nil
}

// buildInfo returns the labels of the metric meridian_build_info of the process at addr, or nil if it reports none.
func buildInfo(ctx context.Context, over network.Network, addr string) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/metrics", nil)
	if err != nil {
		return nil
	}
	transport := network.HTTP(over)
	transport.DisableKeepAlives = true
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil
	}
	defer resp.Body.Close()

	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(resp.Body)
	if err != nil {
		return nil
	}
	labels := map[string]string{}
	for _, metric := range families["meridian_build_info"].GetMetric() {
		for _, label := range metric.GetLabel() {
			labels[label.GetName()] = label.GetValue()
		}
	}
	return labels
}

func errUnauthenticated(file *layout.Cluster) error {
	return errTooOld(file, "the cluster's processes run without authentication")
}

// errTooOld rejects a start, and names the upgrade that works from any release.
func errTooOld(file *layout.Cluster, cause string) error {
	step := "run `meridian down`, then `meridian up` with this binary"
	for _, r := range file.Regions {
		if len(r.LocalNodes()) < len(r.Nodes) {
			step = "stop every process on every machine, install this binary everywhere, and start them again"
		}
	}
	return errkind.Conflict.Errorf("%s, and this binary runs only beside %d.%d.0 or later. To upgrade, %s. "+
		"The keys are kept", cause, oldestMajor, oldestMinor, step)
}
