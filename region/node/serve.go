package node

import (
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"time"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/awsjson"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/httpserver"
	"github.com/meridian-kms/meridian/region/sessions"
	"github.com/meridian-kms/meridian/region/sigv4"
	"github.com/meridian-kms/meridian/region/sts"
)

// serve opens the three HTTP servers: the AWS API, the calls of other nodes, the admin socket.
func (n *Node) serve() error {
	c := &n.config
	find := credentials(n.keys)
	if c.Cluster.DropIn {
		find = acceptUnknown(find)
	}
	verifier := &sigv4.Verifier{
		Credentials: find, Now: time.Now,
		Regions: func(region string) bool { return region == c.Region.Name },
	}
	tokens := sts.New(sts.Config{
		Verifier: &sigv4.Verifier{
			Credentials: find, Now: time.Now, Service: sts.Service,
			Regions: func(region string) bool {
				_, ok := c.Cluster.Region(region)
				return ok || region == sts.GlobalRegion
			},
		},
		Sessions: n.keys, Partition: n.place().Partition, Region: c.Region.Name,
		RequestID: uuid.NewString, Now: time.Now, Logger: c.Logger, Observe: n.answeredSTS,
	})
	api := awsjson.New(awsjson.Config{
		Dispatch: n.region.Dispatch, Verifier: verifier,
		RequestID: uuid.NewString, Node: c.Node.Name, Log: c.Logger, Admit: n.arrived, Observe: n.answered,
	})
	mux := http.NewServeMux()
	calls := n.traced("node", api)
	services := func(w http.ResponseWriter, r *http.Request) {
		if sts.Claims(r) {
			tokens.ServeHTTP(w, r)
			return
		}
		calls.ServeHTTP(w, r)
	}
	mux.HandleFunc("/", services)
	callers := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/" { // as in nearly all requests: there is no need to search
			services(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	})
	mux.HandleFunc("GET /_meridian/health", n.getHealth)
	mux.HandleFunc("GET /_meridian/ready", n.getReady)
	mux.HandleFunc("GET /_meridian/info", func(w http.ResponseWriter, _ *http.Request) { reply(w, n.Status()) })
	n.watchParts()
	mux.Handle("GET /metrics", n.metrics.Handler())
	// Commands are served before the API: once that reports the node as ready, an operator can command it.
	n.start("commands", n.port.Admin(), n.adminHandler())
	if c.Trust == nil {
		n.start("the admin socket", c.Admin, n.authorized(n.adminHandler()))
		if err := c.writeAdminFile(); err != nil {
			return err
		}
	}
	n.start("forwarding", n.port.Calls(), forward.Handler(n.traced("leader", forwarded(api)), peer{n.region, n}))
	front := n.start("the front door's calls", n.port.Front(), fromFront(callers))
	if c.Machine.Near != nil {
		n.later(c.Machine.Near.Enter(c.Node.Name, front))
	}
	n.start("the AWS API", c.KMS, callers)
	return nil
}

// fromFront answers what the front door passes on: it alone may state a call's source and id. It sends a call
// that one node did not answer to another.
func fromFront(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.RemoteAddr = r.Header.Get(forward.SourceHeader)
		r.Header.Del(forward.SourceHeader)
		if id, err := uuid.Parse(r.Header.Get(forward.RequestIDHeader)); err == nil {
			w.Header()[awsjson.RequestIDHeader] = []string{id.String()}
		}
		r.Header.Del(forward.RequestIDHeader)
		h.ServeHTTP(w, r)
	})
}

// finder finds an access key for the verifiers of signatures.
type finder = func(accessKeyID, token string, now time.Time) (sigv4.Credential, error)

// credentials finds the access keys that callers were given.
func credentials(keys *sessions.Keeper) finder {
	return func(accessKeyID, token string, now time.Time) (sigv4.Credential, error) {
		known, err := keys.Find(accessKeyID, token, now)
		switch {
		case errors.Is(err, sessions.ErrExpired):
			return sigv4.Credential{}, sigv4.ErrExpired
		case err != nil:
			return sigv4.Credential{}, sigv4.ErrUnknown
		}
		return sigv4.Credential{Secret: known.Secret.Reveal(), Principal: known.Caller.Principal(), Identity: known.Caller}, nil
	}
}

// acceptUnknown takes callers with an unknown access key for root of the development account, and does not check signatures of the
// development keys. Where those keys do not count, it refuses unknown ones, too. Sessions and keys of an identity file are checked.
func acceptUnknown(find finder) finder {
	return func(accessKeyID, token string, now time.Time) (sigv4.Credential, error) {
		c, err := find(accessKeyID, token, now)
		if errors.Is(err, sigv4.ErrUnknown) {
			c, err = find(sigv4.DevelopmentAccessKeyID, "", now)
			c.Unverified = true
		} else if _, development := sigv4.DevelopmentAccountOf(accessKeyID); development {
			c.Unverified = true
		}
		return c, err
	}
}

// forwarded answers calls that another node received and sent on.
func forwarded(api *awsjson.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, fault := awsjson.ReadBody(w, r, awsjson.DefaultMaxBody)
		if fault != nil {
			api.TurnAway(w, fault)
			return
		}
		id, err := uuid.Parse(r.Header.Get(forward.RequestIDHeader))
		if err != nil {
			http.Error(w, "a forwarded call has a request id", http.StatusBadRequest)
			return
		}
		r.Header.Del(forward.RequestIDHeader)
		source := r.Header.Get(forward.SourceHeader)
		r.Header.Del(forward.SourceHeader)
		answer := api.Handle(r.Context(), awsjson.Request{
			ID: id.String(), Forwarded: true,
			Raw: kmsapi.Raw{Host: r.Host, Query: r.URL.RawQuery, Header: r.Header, Body: body}, SourceIP: source,
			Answer: w.Header(), Room: httpserver.Room(w),
		})
		w.WriteHeader(answer.Status)
		_, _ = w.Write(answer.Body) // an error means that the node that asked is gone
	})
}

// start serves h on l until Close.
func (n *Node) start(what string, l net.Listener, h http.Handler) *httpserver.Server {
	s := httpserver.New(httpserver.Config{Handler: h, Names: n.config.Cluster.CallerNames(), Turns: n.turns, Log: n.config.Logger})
	n.servers = append(n.servers, s)
	n.later(func() { s.Close() })
	go func() { logServer(n.config.Logger, what, s.Serve(l)) }()
	return s
}

// getHealth says that the process lives.
func (n *Node) getHealth(w http.ResponseWriter, _ *http.Request) {
	reply(w, map[string]string{"status": "alive", "node": n.config.Node.Name, "region": n.config.Region.Name})
}

// readiness is the answer of a node's health check.
type readiness struct {
	Ready bool   `json:"ready"`
	Node  string `json:"node"`
	Why   string `json:"why,omitempty"` // it does not
}

// getReady says whether this node answers for its Region, and why not.
func (n *Node) getReady(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	why := n.unready()
	if why != "" {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(readiness{Ready: why == "", Node: n.config.Node.Name, Why: why})
}
