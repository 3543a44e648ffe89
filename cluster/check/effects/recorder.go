package effects

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/check/internal/writelog"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/api/awsjson"
)

// A Write is a request that can change a Region's state, with all its attempts.
type Write struct {
	region    string
	account   string // of the caller
	operation string
	body      []byte
	dedupKey  string
	began     time.Time // before the first attempt was sent
	attempts  []attempt
}

// An attempt is one HTTP request. It is the zero value unless a response arrived.
type attempt struct {
	end       time.Time
	status    int
	requestID string
	position  region.Session // of a success: a place in the log at which its effect is visible
	response  []byte
}

// A Recorder collects the writes that SDK clients send with development credentials. Unlike a recording for
// `meridian check`, it keeps each attempt and the exact parameters. The zero value is ready for use.
type Recorder struct {
	mu     sync.Mutex
	writes []Write
	index  map[string]int // into writes, by idempotency key
}

// Writes returns the writes so far, in the order of their first attempts.
func (r *Recorder) Writes() []Write {
	r.mu.Lock()
	defer r.mu.Unlock()
	writes := slices.Clone(r.writes)
	for i := range writes {
		writes[i].attempts = slices.Clone(writes[i].attempts)
	}
	return writes
}

// Wrap returns a transport that sends requests with next, and records the writes among them.
func (r *Recorder) Wrap(next http.RoundTripper) http.RoundTripper { return transport{r, next} }

// begin adds an attempt of w, and returns the function that records its response.
func (r *Recorder) begin(w Write) (complete func(attempt)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.index == nil {
		r.index = map[string]int{}
	}
	i, isRetry := r.index[w.dedupKey]
	if !isRetry {
		i = len(r.writes)
		r.index[w.dedupKey] = i
		w.began = time.Now()
		r.writes = append(r.writes, w)
	}

	n := len(r.writes[i].attempts)
	r.writes[i].attempts = append(r.writes[i].attempts, attempt{})
	return func(a attempt) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.writes[i].attempts[n] = a
	}
}

type transport struct {
	recorder *Recorder
	next     http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (t transport) RoundTrip(request *http.Request) (*http.Response, error) {
	_, operation, _ := strings.Cut(request.Header.Get("X-Amz-Target"), ".")
	op, known := kmsapi.Lookup(operation)
	if !known || op.ReadOnly() {
		return t.next.RoundTrip(request)
	}
	request = request.Clone(request.Context()) // a transport must not modify the original
	w, err := readWrite(operation, request)
	if err != nil {
		return nil, err
	}

	complete := t.recorder.begin(w)
	response, err := t.next.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	body, err := buffer(&response.Body)
	if err != nil {
		return nil, err
	}

	position, _ := region.ParseSession(response.Header.Get(awsjson.SessionHeader)) // an error response may have none
	complete(attempt{
		end:       time.Now(),
		status:    response.StatusCode,
		requestID: response.Header.Get(awsjson.RequestIDHeader),
		position:  position,
		response:  body,
	})
	return response, nil
}

var (
	credentialScope = regexp.MustCompile(`Credential=(\w+)/\d+/([\w-]+)/`)
	accountID       = regexp.MustCompile(`^\d{12}$`)
)

func readWrite(operation string, request *http.Request) (Write, error) {
	body, err := buffer(&request.Body)
	if err != nil {
		return Write{}, err
	}
	scope := credentialScope.FindStringSubmatch(request.Header.Get("Authorization"))
	if scope == nil {
		return Write{}, fmt.Errorf("record %s: the request is not signed", operation)
	}

	accessKey := scope[1]
	w := Write{region: scope[2], account: history.DefaultAccount, operation: operation, body: body}
	if accountID.MatchString(accessKey) {
		w.account = accessKey
	}
	invocation := request.Header.Get("Amz-Sdk-Invocation-Id")
	w.dedupKey = writelog.Key(w.account, accessKey, operation, invocation, body)
	return w, nil
}

// buffer reads a body, and replaces it with a copy.
func buffer(body *io.ReadCloser) ([]byte, error) {
	original := *body
	text, err := io.ReadAll(original)
	*body = io.NopCloser(bytes.NewReader(text))
	return text, errors.Join(err, original.Close())
}
