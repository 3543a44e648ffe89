package operate

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/awsenv"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/process/startfail"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/region/layout"
)

// Severity levels for Finding.Grade.
const (
	Good    = "ok"
	Warning = "warning" // may cause unexpected behavior
	Bad     = "bad"     // will cause failures
)

// Finding is the result of one Diagnose check: a severity, a subject and a message.
type Finding struct {
	Grade string `json:"grade"`
	About string `json:"about"`
	Text  string `json:"says"`
}

// Diagnose checks for common setup problems and changes nothing. dir need not hold a cluster. env
// looks up environment variables.
func Diagnose(ctx context.Context, dir string, env func(string) string) []Finding {
	d, err := client.CanonicalDir(dir)
	if err != nil {
		return []Finding{{Bad, "folder", err.Error()}}
	}
	findings := programs()
	file, err := layout.ReadCluster(d)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		file, err = plan(Options{}) // the checks below use the default layout
		findings = append(findings, Finding{Good, "folder", fmt.Sprintf("no cluster in %s yet", d)})
	case err == nil:
		findings = append(findings, Finding{Good, "folder", fmt.Sprintf("%s holds cluster %s", d, file.ID)})
	}
	if err != nil {
		return append(findings, Finding{Bad, "folder", err.Error()})
	}
	c := &Cluster{Dir: d, File: file, Note: func(string, ...any) {}}
	ports := c.portFindings()
	findings = append(findings, ports)
	if datadir.Exists(d.ClusterFile()) {
		if text := c.upgradeWarning(ctx); text != "" {
			findings = append(findings, Finding{Warning, "upgrade", text})
		}
		findings = append(findings, c.processFindings(ctx, ports.Grade == Good)...)
	}
	findings = append(findings, environmentFindings("http://"+file.Addr(file.Port), env)...)
	return append(findings, c.clockFinding())
}

// DiagnoseServer is like [Diagnose] for the server at endpoint, of which only the status is known.
func DiagnoseServer(endpoint string, status *view.Status, env func(string) string) []Finding {
	server := Finding{Good, "server", fmt.Sprintf("%s serves cluster %s", endpoint, status.ClusterID)}
	addr := hostPort(endpoint)
	otherVariables := func(name string) string {
		if name == "AWS_ENDPOINT_URL" && hostPort(env(name)) == addr {
			return "" // the usual way to select a container
		}
		return env(name)
	}
	environment := environmentFindings(endpoint, otherVariables)
	return slices.Concat(programs(), []Finding{server}, statusFindings(status), environment)
}

// hostPort strips the scheme and a final slash from a URL.
func hostPort(endpoint string) string {
	return strings.TrimSuffix(strings.TrimPrefix(strings.TrimPrefix(endpoint, "http://"), "https://"), "/")
}

func programs() (f []Finding) {
	for _, p := range []struct{ name, without string }{
		{"aws", "the AWS CLI is not installed: examples that use it will not work"},
		{"go", "Go is not installed: scripts/cluster.sh cannot build the binary"},
	} {
		if path, err := exec.LookPath(p.name); err == nil {
			f = append(f, Finding{Good, p.name, path})
		} else {
			f = append(f, Finding{Warning, p.name, p.without})
		}
	}
	return f
}

func (c *Cluster) portFindings() Finding {
	if err := c.checkPorts(allPorts(c.snapshot())); err != nil {
		return Finding{Bad, "ports", err.Error()}
	}
	return Finding{Good, "ports", fmt.Sprintf("no conflicts with other programs (ports from %d)", c.snapshot().Port)}
}

// processFindings diagnoses the cluster's processes. It reports unresponsive local nodes, missing mutual
// TLS, problems in the cluster's status and configured replication delays. For a stopped cluster, it
// reports only that it is stopped and what would prevent its start.
func (c *Cluster) processFindings(ctx context.Context, portsFree bool) (findings []Finding) {
	if !c.anyRunning() {
		if c.Dir.DiskFull() {
			full := view.DiskFull()
			findings = append(findings, Finding{Bad, full.About, full.Problem})
		}
		if failure := startfail.Read(c.Dir); failure.Count >= startfail.Persistent {
			status := view.Status{FailedProcess: failure.Process, StartError: failure.Cause}
			findings = append(findings, statusFindings(&status)...)
		}
		if len(findings) > 0 || !portsFree {
			return append(findings, Finding{Warning, "cluster", "not running"})
		}
		return []Finding{{Warning, "cluster", "not running: start it with `meridian up --detach`"}}
	}
	for _, name := range c.snapshot().LocalNodes() {
		p, ok := c.node(name).Find()
		if !ok || p.Paused {
			continue
		}
		if _, err := c.Client().NodeStatus(ctx, name); err != nil {
			text := fmt.Sprintf("runs as process %d but does not respond to admin requests: %v", p.PID, err)
			findings = append(findings, Finding{Bad, "node " + name, text})
		}
	}
	status, err := c.Client().Status(ctx)
	if err != nil {
		return append(findings, Finding{Bad, "cluster", err.Error()})
	}
	findings = append(findings, statusFindings(&status)...)
	for _, text := range c.ReturnedKeyAdvice(ctx) {
		findings = append(findings, Finding{Warning, "recovery", text})
	}
	if settings, err := c.Client().ReplicationSettings(); err == nil && !settings.Lag.Instant() {
		text := faultlog.LagName(settings.Lag.Name) +
			" delays cross-Region replication: `meridian lag set instant` removes the delay"
		findings = append(findings, Finding{Warning, "lag profile", text})
	}
	return findings
}

func statusFindings(status *view.Status) (f []Finding) {
	for _, r := range status.Regions {
		if r.Leader != "" {
			f = append(f, Finding{Good, r.Region, "led by " + r.Leader})
		}
	}
	for _, a := range status.Advice() {
		grade := Warning
		if a.BlocksWrites {
			grade = Bad
		}
		f = append(f, Finding{grade, a.About, a.Detail("meridian")})
	}
	for _, warning := range status.BackupWarnings() {
		f = append(f, Finding{Warning, "backups", warning})
	}
	return f
}

// environmentFindings reports variables and profile settings that would direct AWS clients away from the
// gateway at endpoint. An endpoint in the environment overrides the profiles of `meridian aws-config`.
func environmentFindings(endpoint string, env func(string) string) (f []Finding) {
	addr := hostPort(endpoint)
	warn := func(variable, format string, args ...any) {
		f = append(f, Finding{Warning, variable, fmt.Sprintf(format, args...)})
	}
	if v := env("AWS_ENDPOINT_URL"); v != "" {
		warn("AWS_ENDPOINT_URL",
			"is %s, which overrides the profiles of `meridian aws-config` for every service: unset it", v)
	}
	for _, variable := range []string{"AWS_ENDPOINT_URL_KMS", "AWS_ENDPOINT_URL_STS"} {
		if v := env(variable); v != "" && hostPort(v) != addr {
			warn(variable,
				"is %s, not this cluster's %s, and overrides the profiles: unset it or use `meridian env`", v, endpoint)
		}
	}

	if v := env("AWS_ENDPOINT_URL_KMS"); hostPort(v) == addr {
		endpoint = v // its scheme selects the proxy
	}
	for _, conflict := range awsenv.Conflicts(endpoint, env) {
		warn(conflict.Name, "%s", conflict.Problem)
	}
	if len(f) == 0 {
		f = append(f, Finding{Good, "environment", "no variable directs AWS clients away from the cluster"})
	}
	return f
}

// clockFinding detects a system clock that has moved backward, which affects request signatures and
// key deletion dates.
func (c *Cluster) clockFinding() Finding {
	now := time.Now()
	info, err := os.Stat(c.Dir.ClusterFile())
	if err == nil && info.ModTime().After(now.Add(time.Minute)) {
		text := fmt.Sprintf("the time is %s, but cluster.json was written at %s: the system clock moved backward",
			now.UTC().Format(time.RFC3339), info.ModTime().UTC().Format(time.RFC3339))
		return Finding{Bad, "clock", text}
	}
	return Finding{Good, "clock", now.UTC().Format(time.RFC3339)}
}
