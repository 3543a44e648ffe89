package gateway

import (
	"cmp"
	"net/http"
	"net/url"

	"github.com/meridian-kms/meridian/cluster/gateway/stack"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/api/inject"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/api/sts"
)

// serviceCalls serves the KMS requests that forwarded services make for their callers. They take the
// path of a client's request through the gateway. In place of a signature they have a directive that
// names the service, which no client can send.
type serviceCalls struct{ g *Gateway }

var _ stack.KMS = serviceCalls{}

// Account implements [stack.KMS]. Any node can resolve credentials, because all Regions share them.
func (s serviceCalls) Account(client *http.Request, caller stack.Credentials) (string, *kmsapi.Error) {
	if caller.AccessKey == "" && s.g.unsignedRegion == "" {
		return "", nil
	}
	query := stack.KMSRequest{Caller: caller, Region: sts.GlobalRegion, Operation: "ListKeys", Service: "sts"}
	x := s.newExchange(client, query)
	resp := s.g.queryNodes(x, inject.Directive{DryRun: true}, s.g.timing.probeTimeout, s.g.pools()...)
	if account := resp.Header.Get(awsjson.AccountHeader); account != "" || caller.AccessKey == "" {
		return account, nil
	}
	if account, ok := sigv4.DevelopmentAccountOf(caller.AccessKey); ok { // even with a made-up session token
		return account, nil
	}
	if rejection := kmsapi.ParseError(resp.Status, resp.Body); rejection != nil {
		return "", rejection // even if the key is known from earlier requests: it may have been deleted since
	}
	if account := s.g.likelyAccount(x); account != "" {
		return account, nil
	}
	return "", kmsapi.Errorf(kmsapi.KMSInternalException, "No Region of KMS responded.")
}

// Call implements [stack.KMS].
func (s serviceCalls) Call(client *http.Request, r stack.KMSRequest) ([]byte, *kmsapi.Error) {
	g, x := s.g, s.newExchange(client, r)
	if missing := g.missingRegions(x, ""); len(missing) > 0 && g.startRegions != nil {
		if err := g.startRegions(client.Context(), missing...); err != nil {
			g.log.Error("cannot start a Region on demand", "regions", missing, "err", err)
			return nil, startFailure(r.Region)
		}
	}
	pool, apiErr := g.route(x, "")
	if apiErr != nil {
		return nil, apiErr
	}
	x.pool, x.Region = pool, pool.region
	var resp response
	if r.Internal {
		resp = g.proxy(x.w, x, inject.Directive{})
	} else {
		resp = g.serveRouted(x)
	}
	if resp.Status == http.StatusOK {
		return resp.Body, nil
	}
	noResponse := kmsapi.Errorf(kmsapi.KMSInternalException, "KMS in %s did not respond.", r.Region)
	return nil, cmp.Or(kmsapi.ParseError(resp.Status, resp.Body), noResponse)
}

// newExchange builds the KMS request r that another AWS service, such as S3, makes while it serves the client's
// request. The Authorization header only carries the caller's access key and the Region; its date and
// signature are placeholders. In place of a signature, nodes accept x.via, which names the service and which
// no client can send.
func (s serviceCalls) newExchange(client *http.Request, r stack.KMSRequest) *exchange {
	credential := r.Caller.AccessKey + "/00000000/" + r.Region + "/kms/aws4_request"
	header := http.Header{
		"Authorization": {"AWS4-HMAC-SHA256 Credential=" + credential + ", SignedHeaders=host, Signature=0"},
		"Content-Type":  {awsjson.ContentType},
		"X-Amz-Target":  {kmsapi.TargetPrefix + "." + r.Operation},
		"User-Agent":    {r.Service + ".amazonaws.com"},
	}
	if r.Caller.Token != "" {
		header.Set("X-Amz-Security-Token", r.Caller.Token)
	}
	asServicePrincipal := r.SourceARN != "" // the service acts for one of its resources, instead of as the caller
	if asServicePrincipal {
		header.Set("X-Amz-Source-Arn", r.SourceARN)
		header.Set("X-Amz-Source-Account", r.SourceAccount)
	}
	request := &http.Request{
		Method:     http.MethodPost,
		URL:        &url.URL{Path: "/"},
		Host:       "localhost",
		Header:     header,
		RemoteAddr: client.RemoteAddr,
	}
	noClient := headerOnly{} // a ResponseWriter that sends nothing, because the service gets the response
	x := newExchange(noClient, request.WithContext(client.Context()), s.g.newRequestID(), r.Body)
	x.AnyKeyWorks = s.g.file.DropIn
	x.via = inject.Via{Service: r.Service, AsService: asServicePrincipal}
	return x
}

// headerOnly is the ResponseWriter of an exchange whose response goes to no client.
type headerOnly http.Header

func (h headerOnly) Header() http.Header       { return http.Header(h) }
func (headerOnly) Write(b []byte) (int, error) { return len(b), nil }
func (headerOnly) WriteHeader(int)             {}
