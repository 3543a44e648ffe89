package chaos

import (
	"errors"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/awsjson"
)

// RequestOptions varies how the clients of the load send their requests. Each field is a probability, and the zero
// value changes nothing.
type RequestOptions struct {
	// LostResponse is the chance that the first attempt of a write succeeds without its client learning so. Unlike
	// with the fault rule lost-response, the Region must recognize the retry.
	LostResponse float64 `json:"lostResponse,omitempty"`
	// ByARN is the chance that a request names its key or alias by ARN.
	ByARN float64 `json:"byArn,omitempty"`
	// Unusual is the chance that a client adds rare parameters and mistakes to its requests.
	Unusual float64 `json:"unusual,omitempty"`
}

func (o RequestOptions) validate() error {
	if min(o.LostResponse, o.ByARN, o.Unusual) < 0 || max(o.LostResponse, o.ByARN, o.Unusual) > 1 {
		return errors.New("the probabilities lostResponse, byArn and unusual must be between 0 and 1")
	}
	return nil
}

// newLoadClient is like clientFactory.newClient, but applies the run's RequestOptions.
func (r *run) newLoadClient(name, level string, number int) *client {
	c := r.factory.newClient(name, level, number, r.keys)
	if number%2 == 0 { // see clientFactory.address
		r.gatewayClients = append(r.gatewayClients, name)
	}
	// The choice depends on the name alone, so that it stays when shrinking removes other clients.
	random := rand.New(rand.NewPCG(r.Seed, uint64(crc32.ChecksumIEEE([]byte(name)))))
	c.generator.Unusual = random.Float64() < r.Requests.Unusual
	c.generator.ByARN = r.Requests.ByARN
	if chance := r.Requests.LostResponse; chance > 0 {
		c.addOption(func(o *kms.Options) { o.HTTPClient = lossyClient{o.HTTPClient, chance} })
	}
	return c
}

var errLostResponse = errors.New("the response was lost")

// A lossyClient discards some successful responses to the first attempts of writes.
type lossyClient struct {
	next   kms.HTTPClient
	chance float64
}

// Do implements kms.HTTPClient.
func (c lossyClient) Do(r *http.Request) (*http.Response, error) {
	response, err := c.next.Do(r)
	if err != nil || response.StatusCode != http.StatusOK || !isFirstAttemptOfWrite(r) {
		return response, err
	}
	if rand.Float64() >= c.chance { // a simulation's seed decides this generator too
		return response, nil
	}
	_, err = io.Copy(io.Discard, response.Body) // keeps the connection usable
	// The history keeps the request ID, by which the checker "logged" finds this attempt under any idempotency key.
	lost := &http.Response{Header: http.Header{}, Body: http.NoBody}
	lost.Header.Set(awsjson.RequestIDHeader, response.Header.Get(awsjson.RequestIDHeader))
	return lost, errors.Join(errLostResponse, err, response.Body.Close())
}

func isFirstAttemptOfWrite(r *http.Request) bool {
	op, known := kmsapi.Lookup(operationOf(r))
	return known && op.Mutating() && strings.Contains(r.Header.Get("Amz-Sdk-Request"), "attempt=1;")
}
