package chaos

import (
	"net/http"
	"strings"
	"sync"

	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/region/awsjson"
)

// An Attempt is one HTTP request of the workload. The history has one entry for all attempts of a request.
type Attempt struct {
	Client     string
	Operation  string
	Start, End int64 // nanoseconds since recording began

	Error     string // why no response arrived; the fields below are then empty
	Status    int
	RequestID string
	Node      string // the node that received the request; empty if the gateway responded itself
	Account   string // the caller's account; empty if the node did not authenticate the request
}

// An attemptLog collects the attempts of all clients, in order of completion.
type attemptLog struct {
	mu  sync.Mutex
	all []Attempt
}

func (l *attemptLog) add(a Attempt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, a)
}

func (l *attemptLog) list() []Attempt {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all
}

// A loggingClient is the HTTP client of one SDK client. It adds each request to an attemptLog.
type loggingClient struct {
	name string
	next *http.Client
	rec  *history.Recorder // the clock
	log  *attemptLog
}

// Do implements kms.HTTPClient.
func (c loggingClient) Do(r *http.Request) (*http.Response, error) {
	a := Attempt{Client: c.name, Operation: operationOf(r), Start: c.rec.Now()}
	response, err := c.next.Do(r)
	a.End = c.rec.Now()
	if err != nil {
		a.Error = err.Error()
	} else {
		a.Status = response.StatusCode
		a.RequestID = response.Header.Get(awsjson.RequestIDHeader)
		a.Node = response.Header.Get(awsjson.NodeHeader)
		a.Account = response.Header.Get(awsjson.AccountHeader)
	}
	c.log.add(a)
	return response, err
}

func operationOf(r *http.Request) string {
	_, operation, _ := strings.Cut(r.Header.Get("X-Amz-Target"), ".")
	return operation
}
