package trust

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/internal/textfile"
)

// maxPEM limits the size of a PEM file, in bytes.
const maxPEM = 1 << 20

// readPEM reads a user-supplied PEM file and diagnoses common format mistakes.
func readPEM(path string) ([]byte, error) {
	b, err := textfile.ReadFile(os.Open, path, maxPEM)
	if err != nil {
		return nil, err
	}
	if _, err := x509.ParseCertificates(b); err == nil && len(b) > 0 {
		return nil, fmt.Errorf(
			"%s is in DER format, but PEM is required: convert it with `openssl x509 -inform DER -in %s`",
			path, shellquote.Join(path),
		)
	}
	text, err := textfile.Decode(b)
	if err != nil {
		return nil, fmt.Errorf("%s is not in PEM: %w", path, err)
	}
	if !strings.Contains(text, "-----BEGIN ") {
		return nil, fmt.Errorf("%s is not in PEM format: expected a line such as -----BEGIN CERTIFICATE-----", path)
	}
	return []byte(text), nil
}

// ReadAuthorities reads a pool of CA certificates from a user-supplied PEM file.
func ReadAuthorities(path string) (*x509.CertPool, error) {
	text, err := readPEM(path)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s has no certificate among its PEM blocks", path)
	}
	return pool, nil
}

// ReadPair loads a certificate and its private key from PEM files.
func ReadPair(certificate, key string) (c tls.Certificate, err error) {
	first, err := readPEM(certificate)
	second, failed := readPEM(key)
	defer clear(second)
	err = errors.Join(err, failed)
	if err == nil {
		c, err = tls.X509KeyPair(first, second)
	}
	return c, err
}
