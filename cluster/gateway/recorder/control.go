package recorder

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/advice"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/region/layout"
)

// DefaultMaxBytes is the default size limit of a recording.
const DefaultMaxBytes = 256 << 20

// Limits for controlling a recording through record.json.
const (
	maxConfigBytes      = 64 << 10         // maximum size of record.json
	controlTimeout      = 10 * time.Second // how long a command waits for the gateway to apply a change
	controlPollInterval = 100 * time.Millisecond
)

// configFormat is the format version of record.json.
const configFormat = 1

// config is the content of record.json, which enables request recording. The file stays in
// the cluster directory, so recording resumes after the gateway restarts.
type config struct {
	Format   int    `json:"format"`
	File     string `json:"file"` // absolute path of the history file
	MaxBytes int64  `json:"maxBytes"`
	// StartingState makes the recording begin with the state of the existing keys.
	StartingState bool `json:"startingState,omitempty"`
	// A new value of QuietSince makes the gateway run a [Sweep].
	QuietSince time.Time `json:"quietSince,omitzero"`
}

// parseConfig parses and validates record.json.
func parseConfig(b []byte) (cfg config, err error) {
	if err := json.Unmarshal(b, &cfg); err != nil {
		return config{}, err
	}
	if err := format.Check("recording configuration", cfg.Format, configFormat); err != nil {
		return config{}, err
	}
	if !filepath.IsAbs(cfg.File) || cfg.MaxBytes <= 0 {
		const invalid = "the recording configuration needs an absolute file path and a positive maxBytes"
		return config{}, errors.New(invalid)
	}
	return cfg, nil
}

func loadConfig(d layout.Dir) (config, error) {
	return layout.Load(d.RecordFile(), maxConfigBytes, config{}, parseConfig)
}

// fetchStatus reads the recording's state from the gateway's overview.
func fetchStatus(ctx context.Context, c *client.Client) (Status, error) {
	var overview struct {
		Recording Status `json:"recording"`
	}
	err := client.ReadOverview(ctx, c.Network, "http://"+c.Layout.Addr(c.Layout.Port), &overview)
	return overview.Recording, err
}

// Request writes record.json so that the gateway records every request to file, now or
// when it next starts. The file must not exist, because a history file holds exactly one recording.
func Request(c *client.Client, file string, maxBytes int64) error {
	return requestRecording(c, config{File: file, MaxBytes: maxBytes})
}

func requestRecording(c *client.Client, cfg config) error {
	file, err := filepath.Abs(cfg.File)
	if err != nil {
		return err
	}
	if cfg.MaxBytes < 1<<10 {
		return fmt.Errorf("%w: the recording size limit of %d bytes is too small: use at least 1024",
			client.ErrUsage, cfg.MaxBytes)
	}
	unlock, err := c.Dir.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	if err := Check(c, file); err != nil {
		return err
	}
	earlier, _ := loadConfig(c.Dir) // a damaged file names no recording
	if earlier.File != "" && earlier.File != file && c.Note != nil {
		c.Note("the earlier recording %s does not continue; its files stay as they are", earlier.File)
	}
	cfg.Format = configFormat
	cfg.File = file
	return layout.WriteFile(c.Dir.RecordFile(), cfg, 0o644)
}

// Check returns an error if file exists, its directory does not, or another recording is
// active. One that a stopped cluster has left is not active, and can be replaced. It changes nothing.
func Check(c *client.Client, file string) error {
	_, err := os.Lstat(file)
	if err == nil {
		return fmt.Errorf("%w: %s already exists: a recording needs a new file", client.ErrUsage, file)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: cannot record: %w", client.ErrUsage, err)
	}
	dir, err := client.CanonicalDir(filepath.Dir(file))
	if err != nil {
		return err
	}
	_, err = os.Stat(string(dir))
	if err != nil && dir != c.Dir { // a new cluster's data directory is created after this check
		return fmt.Errorf("%w: create the directory of the recording first: %w", client.ErrUsage, err)
	}
	if cfg, err := loadConfig(c.Dir); err == nil && cfg.File != "" && hasGateway(c.Dir) {
		return fmt.Errorf("%w: requests are already being recorded to %s: run `meridian record stop` first",
			client.ErrUsage, cfg.File)
	}
	return nil
}

// hasGateway reports whether the cluster's gateway runs, or its supervisor is about to start one. `meridian serve` does
// not count as a supervisor here, because it takes that role before it applies its own --record.
func hasGateway(d layout.Dir) bool {
	supervisor, supervised := process.Supervisor(d).Find()
	return process.Gateway(d).Alive() || (supervised && !supervisor.WholeCluster)
}

// Start is like [Request], but requires a running gateway and waits until
// recording has started. The recording begins with the state of the existing keys.
func Start(ctx context.Context, c *client.Client, file string, maxBytes int64) (Status, error) {
	if _, err := fetchStatus(ctx, c); err != nil {
		return Status{}, fmt.Errorf("cannot start recording: %w", err)
	}
	if err := requestRecording(c, config{File: file, MaxBytes: maxBytes, StartingState: true}); err != nil {
		return Status{}, err
	}
	return Await(ctx, c)
}

// Await waits until the gateway has started the requested recording. If the gateway
// reports an error, the request is withdrawn. If no recording was requested, it returns the zero
// Status.
func Await(ctx context.Context, c *client.Client) (Status, error) {
	cfg, err := loadConfig(c.Dir)
	if err != nil || cfg.File == "" {
		return Status{}, err
	}
	now, err := await(ctx, c, func(s Status) bool { return s.Error != "" || strings.HasPrefix(s.File, cfg.File) })
	if err == nil && now.Starting {
		now, err = await(ctx, c, func(s Status) bool { return !s.Starting })
	}
	if err == nil && now.Error != "" {
		err = errors.Join(fmt.Errorf("the gateway cannot record: %s", now.Error), os.Remove(c.Dir.RecordFile()))
	}
	return now, err
}

// Current returns the state of the active recording, or an error if there is none.
func Current(ctx context.Context, c *client.Client) (Status, error) {
	cfg, err := loadConfig(c.Dir)
	if err != nil {
		return Status{}, err
	}
	if cfg.File == "" {
		const nextStep = ": start one with `meridian record start FILE`"
		return Status{}, advice.Append(errors.New("no recording is active"), nextStep)
	}
	now, err := fetchStatus(ctx, c)
	if err != nil || now.File == "" {
		return Status{File: cfg.File, Error: "the gateway is not responding"}, nil
	}
	return now, nil
}

// Converge adds the cluster's converged state to the active recording of requests, so that checkers can
// verify it. It waits until no replication is pending or ctx is done. It then has the gateway run a sweep: add
// the mark "quiet" to the recording, and record reads of each of its keys in every Region. The recording
// continues. If the Regions do not converge, the error names the active faults.
func Converge(ctx context.Context, c *client.Client) error {
	current, err := Current(ctx, c)
	switch {
	case err != nil:
		return err
	case current.Error != "":
		return fmt.Errorf("cannot add to the recording: %s", current.Error)
	case current.Full:
		return errors.New("cannot add to the recording: it has reached its size limit")
	}
	since := time.Now().UTC()
	if _, err := c.AwaitConverged(ctx); err != nil {
		return fmt.Errorf("%w%s", err, activeFaults(c))
	}
	if err := requestSweep(c, since); err != nil { // since also identifies the sweep in the gateway's status
		return err
	}
	sweep, err := awaitSweep(context.WithoutCancel(ctx), c, since) // each of its reads has a timeout of its own
	if err != nil {
		return err
	}
	if sweep.Error != "" {
		return fmt.Errorf("%w: cannot read every key: %s%s", client.ErrUnknown, sweep.Error, activeFaults(c))
	}
	return nil
}

// awaitSweep polls the gateway until the sweep identified by since is done. The timeout of await applies to each
// poll, so the sweep may take any time as long as the gateway keeps reporting it.
func awaitSweep(ctx context.Context, c *client.Client, since time.Time) (Sweep, error) {
	hasSweep := func(s Status) bool { return s.Sweep.Since.Equal(since) }
	for {
		status, err := await(ctx, c, hasSweep)
		if err != nil || status.Sweep.Done {
			return status.Sweep, err
		}
		time.Sleep(controlPollInterval)
	}
}

func requestSweep(c *client.Client, since time.Time) error {
	unlock, err := c.Dir.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	cfg, err := loadConfig(c.Dir)
	if err != nil {
		return err
	}
	if cfg.File == "" {
		return errors.New("the recording was stopped during the wait for convergence")
	}
	cfg.QuietSince = since
	return layout.WriteFile(c.Dir.RecordFile(), cfg, 0o644)
}

// activeFaults returns the end of an error message that names the faults that can hold up
// replication, or "".
func activeFaults(c *client.Client) string {
	h, _ := faultlog.Open(c.Dir, nil).Read() // the message is useful without them
	var texts []string
	for _, e := range h.Entries {
		onlyClients := e.Kind == faultlog.Request || e.Kind == faultlog.Throttle || e.Kind == faultlog.Consistency
		if e.Active() && !onlyClients {
			texts = append(texts, e.Text)
		}
	}
	if len(texts) == 0 {
		return ""
	}
	return "; active faults: " + strings.Join(texts, "; ")
}

// Stop stops the active recording, waits until its file is complete and returns its final
// state.
func Stop(ctx context.Context, c *client.Client) (Status, error) {
	last, err := Current(ctx, c)
	if err != nil {
		return last, err
	}
	if err := os.Remove(c.Dir.RecordFile()); err != nil {
		return last, err
	}
	// The timeout of await applies to each poll, because reading the Regions' logs takes time in proportion to them.
	stopsOrEnds := func(s Status) bool {
		if s.File != "" {
			last = s
		}
		return s.File == "" || s.Ending
	}
	now, err := await(ctx, c, stopsOrEnds)
	for err == nil && now.Ending {
		time.Sleep(controlPollInterval)
		now, err = await(ctx, c, stopsOrEnds)
	}
	last.Ending = false
	if info, err := os.Stat(last.File); err == nil {
		last.Bytes = info.Size()
	}
	return last, err
}

// await polls the gateway until its recording state satisfies done, for at most controlTimeout.
func await(ctx context.Context, c *client.Client, done func(Status) bool) (Status, error) {
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	for {
		if now, err := fetchStatus(ctx, c); err == nil && done(now) {
			return now, nil
		}
		select {
		case <-ctx.Done():
			return Status{}, fmt.Errorf("%w: the gateway did not apply the recording change within %v",
				client.ErrUnknown, controlTimeout)
		case <-time.After(controlPollInterval):
		}
	}
}
