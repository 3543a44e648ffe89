package region

import (
	"encoding/hex"
	"net/http"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

// duplicateWindow is how long a signature may be reused after its first use. boto3 and the AWS CLI
// give identical signatures to identical requests made within the same second.
const duplicateWindow = 2 * time.Second

// maxSignatures limits the replay cache, whose entries take about 60 bytes each.
const maxSignatures = 1 << 18

// replayCache rejects replays of captured mutation requests by remembering their SigV4 signatures.
// Signatures are bucketed by signing minute and expire with their validity. The cache is local to
// the leader; after a failover, deduplication by SDK invocation ID turns a replay into a repeated
// response.
type replayCache struct {
	mu          sync.Mutex
	minutes     map[int64]map[signature]firstUse
	count       int
	evictedUpTo int64 // latest minute evicted early; signatures up to it count as replays
}

// signature is the first 128 bits of a SigV4 signature, which is enough to avoid collisions.
type signature [16]byte

// firstUse records when a signature first arrived, in Unix milliseconds, and with which request ID.
type firstUse struct {
	at      int64
	request [16]byte
}

// admit records a request's SigV4 signature and returns an API error if the request is a replay. A
// signature may be used again in two cases: by a node that retries forwarding, which keeps the request
// ID, and within duplicateWindow, because SDKs give identical requests in the same second the same
// signature.
//
// Signatures are bucketed by the minute of signing, and a full cache evicts its oldest minute. Requests
// signed up to minute c.evictedUpTo can no longer be checked, so they count as replays.
func (c *replayCache) admit(call *kmsapi.Call, now time.Time) *kmsapi.Error {
	var sign signature // a fixed-size array: only the first bytes of the hex signature are stored
	prefix := call.Signature[:min(len(call.Signature), hex.EncodedLen(len(sign)))]
	n, err := hex.Decode(sign[:], []byte(prefix))
	if err != nil || n < len(sign) {
		return nil // unsigned, or exempt from replay protection
	}
	use := firstUse{at: now.UnixMilli()}
	copy(use.request[:], call.RequestID) // a prefix of the random UUID is enough
	minute := call.SignedAt.Unix() / 60
	c.mu.Lock()
	defer c.mu.Unlock()
	first, known := c.minutes[minute][sign]
	mayBeReplay := known || minute <= c.evictedUpTo
	if mayBeReplay { // for an evicted minute, first is zero and matches no request ID
		isRetry := first.request == use.request
		isDuplicate := known && use.at-first.at <= duplicateWindow.Milliseconds()
		if isRetry || isDuplicate {
			return nil
		}
		return &kmsapi.Error{
			Code:    kmsapi.InvalidSignatureException,
			Message: "This request's signature was used before. Nothing was done; sign the request again and retry.",
			Status:  http.StatusServiceUnavailable, // makes a legitimate SDK re-sign and retry
		}
	}
	if c.minutes[minute] == nil {
		c.expire(now) // drop the minutes whose signatures are no longer valid anyway
		c.minutes[minute] = map[signature]firstUse{}
	}
	c.minutes[minute][sign] = use
	c.count++
	if c.count > maxSignatures {
		currentMinute := now.Unix() / 60
		c.evictOldest(currentMinute)
	}
	return nil
}

// expire drops the signatures that are too old to pass SigV4 verification.
func (c *replayCache) expire(now time.Time) {
	if c.minutes == nil {
		c.minutes = map[int64]map[signature]firstUse{}
	}
	for minute, list := range c.minutes {
		if time.Unix(60*(minute+1), 0).Add(sigv4.Skew).Before(now) {
			c.count -= len(list)
			delete(c.minutes, minute)
		}
	}
}

// evictOldest forgets the signatures from the oldest minute. Replays of those can no longer be
// detected, so anything signed in or before that minute is rejected from then on. Requests signed
// in the last two minutes are exempt, so that a flooding client cannot lock out others.
func (c *replayCache) evictOldest(present int64) {
	oldest := int64(1) << 62
	for minute := range c.minutes {
		oldest = min(oldest, minute)
	}
	c.count -= len(c.minutes[oldest])
	delete(c.minutes, oldest)
	if oldest < present-1 {
		c.evictedUpTo = oldest
	}
}
