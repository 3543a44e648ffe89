package replication

import (
	"errors"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/replication/relay"
)

// maxAttempts is the number of recent send attempts that a Relay remembers.
const maxAttempts = 1000

// AttemptResult is the outcome of an [Attempt], as the sender saw it.
type AttemptResult string

// Results of an attempt. The sender retries after all but AttemptAcknowledged.
const (
	AttemptAcknowledged AttemptResult = "acknowledged"
	AttemptRejected     AttemptResult = "rejected"    // the peer responded, but did not apply the message
	AttemptUnreachable  AttemptResult = "unreachable" // see ErrUnreachable
	AttemptNoResponse   AttemptResult = "no-response" // the message or its response was lost or invalid
)

// Attempt describes one transmission of a key record or status report. It holds none of the
// message's content.
type Attempt struct {
	SentMillis int64         `json:"sentMillis"` // Region time
	To         string        `json:"to"`
	KeyID      string        `json:"keyId"`
	Name       string        `json:"name"` // such as "record 1.2" or "status 3"
	Kind       Kind          `json:"kind"` // of the envelope: KindBatch if it held several messages
	Result     AttemptResult `json:"result"`
}

// attemptRing is a ring buffer of the latest attempts.
type attemptRing struct {
	mu     sync.Mutex
	list   []Attempt
	oldest int
}

func (r *attemptRing) add(a Attempt) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.list) < maxAttempts {
		r.list = append(r.list, a)
		return
	}
	r.list[r.oldest], r.oldest = a, (r.oldest+1)%maxAttempts
}

// Attempts returns the latest completed send attempts, in order of completion. They are kept in
// memory only, and remain after the Relay stops.
func (r *Relay) Attempts() []Attempt {
	ring := &r.attempts
	ring.mu.Lock()
	defer ring.mu.Unlock()
	return slices.Concat(ring.list[ring.oldest:], ring.list[:ring.oldest])
}

// noteAttempt adds the result of sending m to the history of recent attempts, and logs it. Only key
// records and replicas' status reports count. sentMillis is in Region time, an adjustable clock.
func (r *Relay) noteAttempt(m *relay.Message, sentMillis int64, batched bool, resp *relay.Response, err error) {
	// Nothing was sent. This is routine for a new leader, which must first learn the peer's public key.
	if errors.Is(err, errNoKey) {
		return
	}
	a := Attempt{SentMillis: sentMillis, To: m.To, KeyID: m.Ref.KeyID, Result: AttemptAcknowledged}
	switch body := m.Body.(type) {
	case *family.ReceiveRecord:
		a.Kind, a.Name = KindRecord, "record "+body.Record.Version.String()
	case *family.ReceiveStatus:
		a.Kind, a.Name = KindStatus, "status "+strconv.FormatUint(body.Status.SV, 10)
	default:
		return
	}
	if batched {
		a.Kind = KindBatch
	}
	switch {
	case errors.Is(err, ErrUnreachable):
		a.Result = AttemptUnreachable
	case err != nil:
		a.Result = AttemptNoResponse
	case resp.Code != relay.OK:
		a.Result = AttemptRejected
	}
	r.attempts.add(a)
	// The clock may have been adjusted since, so keep the duration between 0 and the message's timeout.
	took := min(time.Duration(r.config.Region.Now()-sentMillis)*time.Millisecond, m.Timeout)
	r.log.Debug("sent a replication message",
		"to", a.To, "key", a.KeyID, "message", a.Name, "result", a.Result, "took", max(took, 0))
}
