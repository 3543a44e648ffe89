package recorder

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// A Sweep is the state of the reads that follow the mark "quiet" in a recording.
type Sweep struct {
	Since time.Time `json:"since"` // when the wait for convergence began; identifies the sweep
	Done  bool      `json:"done,omitempty"`
	Keys  int       `json:"keys"`
	Reads int       `json:"reads"`
	Error string    `json:"error,omitempty"`
}

// sweepReadTimeout limits one read of a sweep.
const sweepReadTimeout = 10 * time.Second

// sweepReads are the operations that follow DescribeKey in each Region that has the key.
var sweepReads = []string{"GetKeyRotationStatus", "GetKeyPolicy", "ListResourceTags", "ListGrants", "ListAliases"}

// sweep writes the mark "quiet", and then reads every key of the recording in every Region. It reads
// through the admin API, as the root user of the key's account. That needs no credentials, and no
// fault rule applies to it.
func (m *monitor) sweep(since time.Time) Sweep {
	if len(m.earlier) > 0 {
		m.poll(m.ctx) // the first poll finds the keys of the earlier parts
	}
	m.rec.AddMark(history.Mark{Text: history.Quiet, At: m.rec.Now(), Since: max(1, m.rec.Time(since))})
	c := m.current()
	keys := m.rec.Keys()
	readers := make([]sweeper, len(c.Layout.Regions))
	var g errgroup.Group
	for i := range readers {
		readers[i] = sweeper{rec: m.rec, region: &c.Layout.Regions[i]}
		g.Go(func() error {
			// This comes first, because only its session token shows the checkers which unrecorded writes it has seen.
			if err := m.readFinalState(c, readers[i].region); err != nil {
				return err
			}
			return readers[i].readAll(m.ctx, c, keys)
		})
	}
	result := Sweep{Since: since, Done: true, Keys: len(keys)}
	if err := g.Wait(); err != nil {
		result.Error = err.Error()
	}
	for _, r := range readers {
		result.Reads += r.reads
	}
	return result
}

// A sweeper reads keys in one Region, and records the responses.
type sweeper struct {
	rec    *history.Recorder
	region *layout.Region
	leader *adminapi.Client
	reads  int
}

func (s *sweeper) readAll(ctx context.Context, c *client.Client, keys []history.Key) (err error) {
	s.leader, err = c.Leader(ctx, s.region)
	if err != nil {
		return err
	}
	for _, key := range keys {
		found, err := s.read(ctx, "DescribeKey", key)
		if err != nil {
			return err
		}
		if !found {
			continue
		}
		for _, operation := range sweepReads {
			if _, err := s.read(ctx, operation, key); err != nil {
				return err
			}
		}
	}
	return nil
}

// read sends one request for a key to the Region's leader, and adds the request and its response to the
// recording. It reports whether the request succeeded. An API error is recorded too, and returns false
// with a nil error.
func (s *sweeper) read(ctx context.Context, operation string, key history.Key) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, sweepReadTimeout)
	defer cancel()
	input, _ := json.Marshal(map[string]string{"KeyId": key.ID}) // strings always encode
	x := history.Exchange{
		Client:      "sweep " + s.region.Name,
		Account:     key.Account,
		Region:      s.region.Name,
		Operation:   operation,
		Start:       s.rec.Now(),
		RequestBody: input,
		Status:      http.StatusOK,
	}
	resp, err := s.leader.Call(ctx, adminapi.Call{Account: key.Account, Operation: operation, Input: input})
	if err != nil {
		return false, fmt.Errorf("%s of %s in %s: %w", operation, key.ID, s.region.Name, err)
	}
	x.ResponseBody = resp.Output
	if resp.Err != nil {
		apiErr := kmsapi.Error{Code: resp.Err.Code}
		x.Status = apiErr.StatusCode()
		x.ResponseBody = apiErr.Body()
	}
	s.reads++
	return s.rec.Observe(x) == history.OK, nil
}
