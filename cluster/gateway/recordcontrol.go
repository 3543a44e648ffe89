package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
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
	"github.com/meridian-kms/meridian/region/peer/forward"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// DefaultRecordBytes is the default size limit of a recording.
const DefaultRecordBytes = 256 << 20

// Limits for controlling a recording through record.json.
const (
	maxRecordConfigBytes = 64 << 10         // maximum size of record.json
	controlTimeout       = 10 * time.Second // how long a command waits for the gateway to apply a change
	controlPollInterval  = 100 * time.Millisecond
)

// recordConfigFormat is the format version of record.json.
const recordConfigFormat = 1

// recordConfig is the content of record.json, which enables request recording. The file stays in
// the cluster directory, so recording resumes after the gateway restarts.
type recordConfig struct {
	Format   int    `json:"format"`
	File     string `json:"file"` // absolute path of the history file
	MaxBytes int64  `json:"maxBytes"`
	// StartingState makes the recording begin with the state of the existing keys.
	StartingState bool `json:"startingState,omitempty"`
	// A new value of QuietSince makes the gateway run a [Sweep].
	QuietSince time.Time `json:"quietSince,omitzero"`
}

// parseRecordConfig parses and validates record.json.
func parseRecordConfig(b []byte) (cfg recordConfig, err error) {
	if err := json.Unmarshal(b, &cfg); err != nil {
		return recordConfig{}, err
	}
	if err := format.Check("recording configuration", cfg.Format, recordConfigFormat); err != nil {
		return recordConfig{}, err
	}
	if !filepath.IsAbs(cfg.File) || cfg.MaxBytes <= 0 {
		const invalid = "the recording configuration needs an absolute file path and a positive maxBytes"
		return recordConfig{}, errors.New(invalid)
	}
	return cfg, nil
}

func loadRecordConfig(d layout.Dir) (recordConfig, error) {
	return layout.Load(d.RecordFile(), maxRecordConfigBytes, recordConfig{}, parseRecordConfig)
}

// FetchOverview fetches the [Overview] from a cluster's gateway.
func FetchOverview(ctx context.Context, c *client.Client) (Overview, error) {
	return fetchOverview(ctx, c.Network, "http://"+c.File.Addr(c.File.Port))
}

// FetchOverviewAt fetches the [Overview] from the gateway at url.
func FetchOverviewAt(ctx context.Context, url string) (Overview, error) {
	return fetchOverview(ctx, nil, url)
}

func fetchOverview(ctx context.Context, nw network.Network, url string) (cfg Overview, err error) {
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/_meridian/", nil)
	if err != nil {
		return cfg, err
	}
	transport := network.HTTP(nw)
	transport.DisableKeepAlives = true
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return cfg, fmt.Errorf("the gateway is not responding: %w", err)
	}
	defer resp.Body.Close()
	return cfg, json.NewDecoder(io.LimitReader(resp.Body, forward.MaxResponse)).Decode(&cfg)
}

// RequestRecording writes record.json so that the gateway records every request to file, now or
// when it next starts. The file must not exist, because a history file holds exactly one recording.
func RequestRecording(c *client.Client, file string, maxBytes int64) error {
	return requestRecording(c, recordConfig{File: file, MaxBytes: maxBytes})
}

func requestRecording(c *client.Client, cfg recordConfig) error {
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
	if err := CheckRecording(c, file); err != nil {
		return err
	}
	earlier, _ := loadRecordConfig(c.Dir) // a damaged file names no recording
	if earlier.File != "" && earlier.File != file && c.Note != nil {
		c.Note("the earlier recording %s does not continue; its files stay as they are", earlier.File)
	}
	cfg.Format = recordConfigFormat
	cfg.File = file
	return layout.WriteFile(c.Dir.RecordFile(), cfg, 0o644)
}

// CheckRecording returns an error if file exists, its directory does not, or another recording is
// active. One that a stopped cluster has left is not active, and can be replaced. It changes nothing.
func CheckRecording(c *client.Client, file string) error {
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
	if cfg, err := loadRecordConfig(c.Dir); err == nil && cfg.File != "" && hasGateway(c.Dir) {
		return fmt.Errorf("%w: requests are already being recorded to %s: run `meridian record stop` first",
			client.ErrUsage, cfg.File)
	}
	return nil
}

// hasGateway reports whether the cluster's gateway runs, or its supervisor is about to start one. `meridian serve` does
// not count as a supervisor here, because it takes that role before it applies its own --record.
func hasGateway(d layout.Dir) bool {
	supervisor, supervised := process.Supervisor(d).Find()
	return process.Front(d).Alive() || (supervised && !supervisor.Shared)
}

// StartRecording is like [RequestRecording], but requires a running gateway and waits until
// recording has started. The recording begins with the state of the existing keys.
func StartRecording(ctx context.Context, c *client.Client, file string, maxBytes int64) (Recording, error) {
	if _, err := FetchOverview(ctx, c); err != nil {
		return Recording{}, fmt.Errorf("cannot start recording: %w", err)
	}
	if err := requestRecording(c, recordConfig{File: file, MaxBytes: maxBytes, StartingState: true}); err != nil {
		return Recording{}, err
	}
	return AwaitRecording(ctx, c)
}

// AwaitRecording waits until the gateway has started the requested recording. If the gateway
// reports an error, the request is withdrawn. If no recording was requested, it returns the zero
// Recording.
func AwaitRecording(ctx context.Context, c *client.Client) (Recording, error) {
	cfg, err := loadRecordConfig(c.Dir)
	if err != nil || cfg.File == "" {
		return Recording{}, err
	}
	now, err := await(ctx, c, func(r Recording) bool { return r.Error != "" || strings.HasPrefix(r.File, cfg.File) })
	if err == nil && now.Starting {
		now, err = await(ctx, c, func(r Recording) bool { return !r.Starting })
	}
	if err == nil && now.Error != "" {
		err = errors.Join(fmt.Errorf("the gateway cannot record: %s", now.Error), os.Remove(c.Dir.RecordFile()))
	}
	return now, err
}

// CurrentRecording returns the state of the active recording, or an error if there is none.
func CurrentRecording(ctx context.Context, c *client.Client) (Recording, error) {
	cfg, err := loadRecordConfig(c.Dir)
	if err != nil {
		return Recording{}, err
	}
	if cfg.File == "" {
		const nextStep = ": start one with `meridian record start FILE`"
		return Recording{}, advice.Append(errors.New("no recording is active"), nextStep)
	}
	now, err := FetchOverview(ctx, c)
	if err != nil || now.Recording.File == "" {
		return Recording{File: cfg.File, Error: "the gateway is not responding"}, nil
	}
	return now.Recording, nil
}

// ConvergeRecording adds the cluster's converged state to the active recording of requests, so that checkers can
// verify it. It waits until no replication is pending or ctx is done. It then has the gateway run a sweep: add
// the mark "quiet" to the recording, and record reads of each of its keys in every Region. The recording
// continues. If the Regions do not converge, the error names the active faults.
func ConvergeRecording(ctx context.Context, c *client.Client) error {
	current, err := CurrentRecording(ctx, c)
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
	hasSweep := func(r Recording) bool { return r.Sweep.Since.Equal(since) }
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
	cfg, err := loadRecordConfig(c.Dir)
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

// StopRecording stops the active recording, waits until its file is complete and returns its final
// state.
func StopRecording(ctx context.Context, c *client.Client) (Recording, error) {
	last, err := CurrentRecording(ctx, c)
	if err != nil {
		return last, err
	}
	if err := os.Remove(c.Dir.RecordFile()); err != nil {
		return last, err
	}
	// The timeout of await applies to each poll, because reading the Regions' logs takes time in proportion to them.
	stopsOrEnds := func(r Recording) bool {
		if r.File != "" {
			last = r
		}
		return r.File == "" || r.Ending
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
func await(ctx context.Context, c *client.Client, done func(Recording) bool) (Recording, error) {
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	for {
		if cfg, err := FetchOverview(ctx, c); err == nil && done(cfg.Recording) {
			return cfg.Recording, nil
		}
		select {
		case <-ctx.Done():
			return Recording{}, fmt.Errorf("%w: the gateway did not apply the recording change within %v",
				client.ErrUnknown, controlTimeout)
		case <-time.After(controlPollInterval):
		}
	}
}
