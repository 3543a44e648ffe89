package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/study/console"
	"github.com/meridian-kms/meridian/internal/escape"
)

// escapeOutput makes a.out and a.err escape control characters, so that no command can pass them
// to a terminal by accident. It keeps the original stdout in a.rawOut.
func (a *app) escapeOutput() {
	if a.rawOut == nil {
		a.rawOut = a.out
		a.out = escape.Writer(a.out)
		a.err = escape.Writer(a.err)
	}
}

// defaultRowLimit is the default of --limit, the maximum number of rows in a table of keys.
const defaultRowLimit = 100

// show prints a command's result: v if -o json is set, otherwise text.
func (a *app) show(v any, text string) error {
	if a.aborted() {
		return context.Canceled
	}
	if a.json {
		return a.printJSON(v)
	}
	_, err := fmt.Fprint(a.out, text)
	return err
}

// showLine is like show for one item of a stream: it prints JSON on a single line.
func (a *app) showLine(v any, text string) error {
	if a.json {
		return json.NewEncoder(a.out).Encode(v)
	}
	_, err := fmt.Fprint(a.out, text)
	return err
}

// showScript is like show for shell commands. Unless stdout is a terminal it does not escape
// them, because that would change quoted paths.
func (a *app) showScript(v any, script string) error {
	if _, ok := a.terminal(); ok || a.json {
		return a.show(v, script)
	}
	_, err := fmt.Fprint(a.rawOut, script)
	return err
}

// printJSON writes a value as indented JSON.
func (a *app) printJSON(v any) error {
	if a.aborted() {
		return context.Canceled
	}
	e := json.NewEncoder(a.out)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// note prints a progress message or warning to stderr.
func (a *app) note(format string, args ...any) {
	fmt.Fprintln(a.err, indent(a.expandCommands(fmt.Sprintf(format, args...))))
}

// indent indents every line of a message but the first. An error can quote several lines from a
// file or a server, and a quoted line must not look like one of Meridian's own messages, such as
// "next: ...".
func indent(message string) string {
	return strings.ReplaceAll(strings.TrimRight(message, "\n"), "\n", "\n  ")
}

func joinLines(names []string) string { return strings.Join(names, "\n") + "\n" }

// createOutput creates the named file and returns a writer and a close function. An empty name
// selects stdout.
func (a *app) createOutput(name string) (io.Writer, func() error, error) {
	if name == "" {
		return a.out, func() error { return nil }, nil
	}
	f, err := os.Create(name)
	if err != nil {
		return nil, nil, fmt.Errorf("export the events: %w", err)
	}
	return escape.Writer(f), f.Close, nil
}

// writeReport writes a report that the user has named. The umask decides who may read it.
func writeReport(name string, write func(io.Writer) error) error {
	return writeReportWithMode(name, 0o666, write)
}

// writeReportOf writes a report of a recording that the user has not asked for. It repeats the recording's content,
// and so is no more widely readable.
func writeReportOf(recording, name string, write func(io.Writer) error) error {
	mode := os.FileMode(0o600)
	if info, err := os.Stat(recording); err == nil {
		mode |= info.Mode() & 0o066
	}
	return writeReportWithMode(name, mode, write)
}

func writeReportWithMode(name string, mode os.FileMode, write func(io.Writer) error) error {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, mode)
	if err != nil {
		return fmt.Errorf("write the report: %w", err)
	}
	out := report.Output{Writer: f, Args: append([]string{"meridian"}, os.Args[1:]...), Version: buildVersion()}
	if err := errors.Join(write(out), f.Close()); err != nil {
		return fmt.Errorf("write the report: %w", err)
	}
	return nil
}

// noteInstantReplication tells the user who starts a cluster without lag what that hides, unless they
// chose the profile "instant". The default profile has no name.
func (a *app) noteInstantReplication(c *operate.Cluster) {
	settings, err := c.Client().ReplicationSettings()
	if err != nil || a.json { // startup has already failed if the settings are unreadable
		return
	}
	if settings.Lag.Instant() && settings.Lag.Name == "" {
		a.note("no replication lag: unlike at AWS, a new replica is usable at once; " +
			"--lag aws-like adds AWS's delays, and --eventual-consistency adds stale reads")
	}
}

// printEndpoints prints the cluster's URLs and suggests env, the command that configures a shell to
// use them.
func (a *app) printEndpoints(c *operate.Cluster, env string) error {
	a.noteInstantReplication(c)

	type endpoint struct {
		Region   string `json:"region"`
		Endpoint string `json:"endpoint"`
	}
	file := c.Client().Layout
	gatewayURL := "http://" + file.Addr(file.Port)
	var regions []endpoint
	for _, r := range file.Regions {
		regions = append(regions, endpoint{r.Name, "http://" + file.RegionAddr(&r)})
	}
	result := struct {
		ClusterID string     `json:"clusterId"`
		DataDir   string     `json:"folder"`
		Endpoint  string     `json:"endpoint"`
		Regions   []endpoint `json:"regions"`
	}{file.ID, string(c.Dir), gatewayURL, regions}
	table := view.Table(func(row func(string, ...any)) {
		row("gateway\t%s\t(all Regions, routed by the request's signature)", gatewayURL)
		for _, r := range regions {
			row("%s\t%s", r.Region, r.Endpoint)
		}
	})
	consoleLine := "console: " + gatewayURL + consolePath
	if !console.AllowsAnonymous(c.Client()) { // the code is a secret, and this output often goes to a log
		consoleLine += " (`" + a.commandPrefix() + " console` adds the access code)"
	}
	return a.show(result, table+"\n"+consoleLine+"\nnext: eval \"$("+env+")\"\n")
}
