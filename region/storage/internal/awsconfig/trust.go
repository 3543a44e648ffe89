package awsconfig

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
)

// restoreTrust trusts the user's CA certificates again, if `meridian env --tls` has replaced them with the
// cluster's. That one stays trusted, because the gateway may forward S3.
func restoreTrust(profileBundle string) loadOption {
	return func(o *config.LoadOptions) error {
		exported := exportedBundle()
		if exported == "" {
			return nil
		}
		roots, err := userRoots(profileBundle)
		if err != nil {
			return err
		}
		trust := func(t *http.Transport) { t.TLSClientConfig.RootCAs = roots }
		o.HTTPClient = awshttp.NewBuildableClient().WithTransportOptions(trust)

		certificate, err := os.ReadFile(exported)
		if errors.Is(err, fs.ErrNotExist) { // the user may be restoring a cluster whose directory is lost
			certificate, err = placeholderCertificate()
		}
		o.CustomCABundle = bytes.NewReader(certificate) // the SDK adds it to roots
		return err
	}
}

// exportedBundle returns the path of the CA certificate that `meridian env --tls` has exported, or "".
func exportedBundle() string {
	path := os.Getenv("AWS_CA_BUNDLE")
	if filepath.Base(path) != "authority.pem" || path != os.Getenv("NODE_EXTRA_CA_CERTS") {
		return ""
	}
	return path
}

// userRoots returns the certificates in a profile's ca_bundle, or the system's if it has none.
func userRoots(bundle string) (*x509.CertPool, error) {
	if bundle == "" {
		return x509.SystemCertPool()
	}
	text, err := os.ReadFile(bundle)
	if err != nil {
		return nil, fmt.Errorf("read ca_bundle: %w", err)
	}
	roots := x509.NewCertPool()
	found := roots.AppendCertsFromPEM(text)
	if !found {
		return nil, fmt.Errorf("ca_bundle names %s, which has no PEM certificate", bundle)
	}
	return roots, nil
}

// placeholderCertificate returns a PEM certificate that verifies nothing, because its key is discarded.
// The SDK ignores AWS_CA_BUNDLE only if it gets another bundle, which must not be empty.
func placeholderCertificate() ([]byte, error) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}
	var template x509.Certificate
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, public, private)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), err
}
