package stack

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/meridian-kms/meridian/region/api/sigv4"
)

// ErrUnreachable means that the backend did not respond.
var ErrUnreachable = errors.New("no response")

const (
	// accountHeader selects the account in moto, whose default differs from Meridian's.
	accountHeader = "X-Moto-Account-Id"
	lookupTimeout = 30 * time.Second
)

// backend is the emulator behind --forward-to.
type backend struct {
	url       *url.URL
	transport http.RoundTripper
	moto      *moto // nil unless the proxy runs the backend
}

// A lookup is a request that Meridian itself sends to the backend.
type lookup struct {
	service, region, account string
	method                   string
	host                     string // empty for the backend's own
	target                   string // path and query
	header                   http.Header
	body                     []byte
}

// do sends one of Meridian's own requests to the backend emulator, signed with the development key. It
// returns the response and its whole body, whatever the status.
func (b backend) do(ctx context.Context, l lookup) (*http.Response, []byte, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, l.method, b.url.String()+l.target, bytes.NewReader(l.body))
	if err != nil {
		return nil, nil, err
	}
	if l.header != nil {
		r.Header = l.header
	}
	if l.host != "" {
		r.Host = l.host
	}
	r.Header.Set(accountHeader, l.account)
	sum := sha256.Sum256(l.body)
	key := aws.Credentials{AccessKeyID: sigv4.DevelopmentAccessKeyID, SecretAccessKey: sigv4.DevelopmentSecret}
	err = v4.NewSigner().SignHTTP(ctx, key, r, hex.EncodeToString(sum[:]), l.service, l.region, time.Now())
	if err != nil {
		return nil, nil, err
	}
	resp, err := b.transport.RoundTrip(r)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	body, err := peek(ctx, &resp.Body)
	return resp, body, err
}

// lookUp sends a lookup in c's Region and account. found is false if the backend rejects it, as for a
// missing resource; the client's own request then gets the proper error. A failure of the backend is an
// error, so that it never causes a key check to be skipped.
func (c *call) lookUp(l lookup) (header http.Header, body []byte, found bool, err error) {
	l.region, l.account = c.region, c.account
	resp, body, err := c.backend.do(c.r.Context(), l)
	switch {
	case err != nil:
		return nil, nil, false, err
	case resp.StatusCode >= http.StatusInternalServerError:
		return nil, nil, false, fmt.Errorf("it responded to a lookup in %s with status %d", l.service, resp.StatusCode)
	}
	return resp.Header, body, resp.StatusCode == http.StatusOK, nil
}

// lookUpJSON calls an operation of a JSON service in the backend. It returns nil if the backend
// rejects the request.
func (c *call) lookUpJSON(service, target string, in object) (object, error) {
	_, body, found, err := c.lookUp(lookup{
		service: service,
		method:  http.MethodPost,
		target:  "/",
		header:  http.Header{"X-Amz-Target": {target}, "Content-Type": {"application/x-amz-json-1.1"}},
		body:    in.encode(),
	})
	if !found {
		return nil, err
	}
	return decodeObject(body), nil
}

// lookUpSibling calls another operation of the JSON service that c addresses.
func (c *call) lookUpSibling(operation string, in object) (object, error) {
	prefix, _, _ := strings.Cut(c.r.Header.Get("X-Amz-Target"), ".")
	return c.lookUpJSON(c.service, prefix+"."+operation, in)
}

// backendKMS calls the backend's own KMS, which holds the keys that its other services create.
func (c *call) backendKMS(operation string, in object) (object, error) {
	return c.lookUpJSON("kms", "TrentService."+operation, in)
}
