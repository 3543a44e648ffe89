package awsconfig

import (
	"context"
	"net"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
)

// isGateway reports whether endpoint is the gateway that `meridian env` exported. The scheme does not matter,
// because the gateway serves HTTP and HTTPS on one port.
func isGateway(endpoint string) bool {
	return serverAddress(endpoint) == serverAddress(os.Getenv("AWS_ENDPOINT_URL_KMS"))
}

// serverAddress returns the host and port of a URL, with one spelling for the names of this machine.
func serverAddress(endpoint string) string {
	u, err := url.Parse(endpoint)
	if err != nil {
		return endpoint
	}
	host := strings.ToLower(u.Hostname())
	if host == "localhost" || host == "::1" || strings.HasSuffix(host, ".localhost") {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, u.Port())
}

const (
	// fallbackLifetime is the time after which the user's credentials are tried again, so that scheduled backups
	// notice a new login.
	fallbackLifetime = time.Minute

	fallbackSource = "fallback: " // starts aws.Credentials.Source, and is followed by the reason
)

// fallbackProvider provides the user's own credentials, or the key of `meridian env` if those cannot be loaded.
type fallbackProvider struct {
	own      aws.CredentialsProvider
	loadErr  error // if set, own is not usable
	exported aws.Credentials
}

// Retrieve implements aws.CredentialsProvider.
func (p fallbackProvider) Retrieve(ctx context.Context) (aws.Credentials, error) {
	if p.loadErr != nil {
		return p.fallBack(p.loadErr), nil
	}
	key, err := p.own.Retrieve(ctx)
	if err != nil {
		return p.fallBack(err), nil
	}
	return key, nil
}

func (p fallbackProvider) fallBack(reason error) aws.Credentials {
	key := p.exported
	key.Source = fallbackSource + reason.Error()
	key.CanExpire = true
	key.Expires = time.Now().Add(fallbackLifetime)
	return key
}

// FallbackReason reports whether key stands in for the user's own credentials, and why those could not be loaded.
func FallbackReason(key aws.Credentials) (reason string, ok bool) {
	return strings.CutPrefix(key.Source, fallbackSource)
}
