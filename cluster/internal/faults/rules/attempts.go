package rules

import (
	"cmp"
	"hash/maphash"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// ReadHeaders sets the fields of req that an SDK describes in its HTTP headers.
func (req *Request) ReadHeaders(h http.Header) {
	req.InvocationID = h.Get("Amz-Sdk-Invocation-Id")
	req.phpInvocationID = h.Get("Aws-Sdk-Invocation-Id")
	req.userAgent = h.Get("User-Agent")

	// Most SDKs send "attempt=2; max=3". They count from 1, except that the SDK for Ruby counts from 0.
	if _, rest, found := strings.Cut(h.Get("Amz-Sdk-Request"), "attempt="); found {
		attempt := leadingNumber(rest, ";")
		req.numbered = true
		req.countsFromZero = attempt == 0
		req.Retry = attempt > 1
		_, limit, _ := strings.Cut(h.Get("Amz-Sdk-Request"), "max=")
		req.maxAttempts = max(leadingNumber(limit, ";"), 0)
		return
	}
	// The SDK for PHP and older ones for Java send the number of retries, then their backoff: "1/50".
	if retries := cmp.Or(h.Get("Aws-Sdk-Retry"), h.Get("Amz-Sdk-Retry")); retries != "" {
		req.numbered = true
		req.Retry = leadingNumber(retries, "/") > 0
	}
}

// leadingNumber returns the number before the first separator in text, or -1.
func leadingNumber(text, separator string) int {
	text, _, _ = strings.Cut(text, separator)
	n, err := strconv.Atoi(strings.TrimSpace(text))
	if err != nil {
		return -1
	}
	return n
}

// invocation returns the ID that the SDK's retries of req share, or "".
func (req *Request) invocation() string { return cmp.Or(req.InvocationID, req.phpInvocationID) }

// SDK returns the name of the client's AWS SDK, such as aws-sdk-go-v2 or Boto3, or "" if it names none.
func (req *Request) SDK() string {
	if strings.Contains(req.userAgent, "aws-sdk-java/1.") { // version 2 has the same name, but other settings
		return "aws-sdk-java-v1"
	}
	for _, name := range []string{"aws-cli/", "Boto3/", "Botocore/", "aws-sdk-"} {
		if i := strings.Index(req.userAgent, name); i >= 0 {
			product, _, _ := strings.Cut(req.userAgent[i:], "/")
			return product
		}
	}
	return ""
}

// unmarkedRetries returns the default number of retries of an SDK whose retries have no mark at all, or 0 for
// any other client.
func (req *Request) unmarkedRetries() int {
	switch req.SDK() {
	case "aws-cli":
		return 2
	case "aws-sdk-go", "aws-sdk-nodejs", "aws-sdk-ruby3":
		return 3
	}
	return 0
}

// retriesError reports whether req's SDK, one of those in unmarkedRetries, retries a call that fails with err.
func (req *Request) retriesError(err *kmsapi.Error) bool {
	sdk := req.SDK()
	switch err.Code {
	case kmsapi.ThrottlingException:
		return true
	case kmsapi.LimitExceededException: // which these take for throttling
		return sdk == "aws-cli" || sdk == "aws-sdk-ruby3"
	case kmsapi.ExpiredTokenException:
		return sdk == "aws-sdk-go" || sdk == "aws-sdk-nodejs"
	case "RequestExpired":
		return sdk == "aws-sdk-go"
	case "RequestTimeoutException":
		return sdk != "aws-sdk-nodejs"
	}
	return err.StatusCode() >= http.StatusInternalServerError
}

var hashSeed = maphash.MakeSeed()

// contentHash is equal for identical requests.
func (req *Request) contentHash() uint64 {
	type content struct {
		region, operation string
		body              uint64
	}
	return maphash.Comparable(hashSeed, content{req.Region, req.Operation, maphash.Bytes(hashSeed, req.Body)})
}

// callHash is equal for the attempts of one call. Without an invocation ID, it is equal for identical calls too.
func (req *Request) callHash() uint64 {
	if id := req.invocation(); id != "" {
		return maphash.String(hashSeed, id)
	}
	return req.contentHash()
}

// A hashSet remembers up to maxHashes requests, and then starts over.
type hashSet map[uint64]bool

const maxHashes = 1 << 16

func (s *hashSet) add(hash uint64) {
	if *s == nil || len(*s) >= maxHashes {
		*s = hashSet{}
	}
	(*s)[hash] = true
}

// zeroBasedCalls holds the calls whose first attempt had the number 0. Their attempt 1 is a retry, although
// that number marks a first attempt in other SDKs.
type zeroBasedCalls struct{ calls hashSet }

// markRetry sets req.Retry if req is the second attempt of such a call.
func (z *zeroBasedCalls) markRetry(req *Request) {
	switch {
	case req.countsFromZero:
		z.calls.add(req.callHash())
	case req.numbered && len(z.calls) > 0 && z.calls[req.callHash()]:
		req.Retry = true
	}
}

// firstAttempts is the state of a rule that must never hit a retry.
//
// An SDK marks its retries in a header. A retry loop in the application does not, so a request that
// equals one that the rule has hit counts as a retry too. That ends when the SDK retries the request,
// which shows that the application leaves retries to the SDK.
type firstAttempts struct {
	hit hashSet // the contents of requests that were hit, and not yet retried by an SDK
}

// observe reports whether req is a first attempt.
func (f *firstAttempts) observe(req *Request) bool {
	content := req.contentHash()
	if req.Retry {
		delete(f.hit, content)
		return false
	}
	return !f.hit[content]
}

// remember records that the rule has hit req.
func (f *firstAttempts) remember(req *Request) { f.hit.add(req.contentHash()) }

const (
	// maxHitCalls is the number of recent hits whose retries a rule with AttemptsAll can recognize.
	maxHitCalls = 1024
	// maxUnmarkedBackoff is the longest pause after which an identical request can be an unmarked retry. The
	// SDKs in unmarkedRetries wait for 4 seconds at most.
	maxUnmarkedBackoff = 5 * time.Second
)

// allAttempts is the state of a rule with AttemptsAll, which extends each hit to the SDK's retries.
type allAttempts struct {
	calls []hitCall // oldest first
}

type hitCall struct {
	hash uint64 // see callHash
	// If the SDK sends neither an invocation ID nor an attempt number, an identical request counts as a retry
	// while the SDK has some left. It has none after a success, or an error that it does not retry.
	retriesLeft int
	lastAttempt time.Time
}

// find returns the call that req retries, or nil.
func (a *allAttempts) find(req *Request) *hitCall {
	if len(a.calls) == 0 {
		return nil
	}
	hash := req.callHash()
	marked := req.invocation() != "" || req.Retry
	i := slices.IndexFunc(a.calls, func(c hitCall) bool {
		if c.hash != hash {
			return false
		}
		return marked || (c.retriesLeft > 0 && time.Since(c.lastAttempt) <= maxUnmarkedBackoff)
	})
	if i < 0 {
		return nil
	}
	return &a.calls[i]
}

// retried reports whether req retries a call that the rule has hit, and if so counts the retry.
func (a *allAttempts) retried(req *Request) bool {
	call := a.find(req)
	if call == nil {
		return false
	}
	call.retriesLeft--
	call.lastAttempt = time.Now()
	return true
}

// remember records that the rule has hit req. err is the error that the rule responds with, if any.
func (a *allAttempts) remember(req *Request, err *kmsapi.Error) {
	call := hitCall{hash: req.callHash(), lastAttempt: time.Now()}
	mayRetry := err == nil || req.retriesError(err)
	if !req.numbered && mayRetry {
		call.retriesLeft = req.unmarkedRetries()
	}
	a.calls = append(a.calls[max(0, len(a.calls)+1-maxHitCalls):], call)
}

// succeeded records that req has succeeded although the rule hit it, as after a delay.
func (a *allAttempts) succeeded(req *Request) {
	if call := a.find(req); call != nil {
		call.retriesLeft = 0
	}
}
