//go:build !pkcs11

package rootlock

import (
	"context"
	"errors"
)

// token is the PKCS#11 provider stub for builds without the pkcs11 tag, which requires cgo.
type token struct{}

var errNoTokens = errors.New("this binary has no PKCS#11 support: rebuild with CGO_ENABLED=1 and -tags pkcs11")

func (*token) location() string                                  { return "" }
func (*token) parse(string) error                                { return errNoTokens }
func (*token) generate(context.Context, Secrets) ([]byte, error) { return nil, errNoTokens }
func (*token) open(context.Context, Secrets) ([]byte, error)     { return nil, errNoTokens }
