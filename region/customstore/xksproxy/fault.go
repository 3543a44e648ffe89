package xksproxy

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/region/customstore/xks"
)

// Fault is a failure injected into a proxy. Besides the constants below, any XKS error name, such
// as ThrottlingException, is a Fault: the proxy returns that error for every operation that allows
// it.
type Fault string

// The faults that can be injected into a proxy. [FaultTable] describes them.
const (
	Down        Fault = "down"
	Unavailable Fault = "unavailable"
	Garbage     Fault = "garbage"
	Endless     Fault = "endless"
	Dripping    Fault = "dripping"
	Redirect    Fault = "redirect"
	Corrupt     Fault = "corrupt"
	OtherKey    Fault = "other-key"
	Expired     Fault = "expired"
	Foreign     Fault = "foreign"
	Misnamed    Fault = "misnamed"
)

// faults holds the help text for each fault other than the XKS error names.
var faults = []struct {
	fault Fault
	help  string
}{
	{Down, "closes every connection"},
	{Unavailable, "reports that its key managers are unavailable"},
	{Garbage, "responds with an HTML page"},
	{Endless, "sends an endless response"},
	{Dripping, "responds slowly, one byte at a time"},
	{Redirect, "responds with an HTTP redirect"},
	{Corrupt, "flips a bit in the result of Encrypt or Decrypt"},
	{OtherKey, "uses the wrong key"},
	{Expired, "has a certificate that has expired"},
	{Foreign, "has a certificate from an authority that KMS does not trust"},
	{Misnamed, "has a certificate for another host"},
}

// FaultTable returns help text that lists the faults, one per line.
func FaultTable() string {
	var text strings.Builder
	for _, f := range faults {
		fmt.Fprintf(&text, "  %-12s %s\n", f.fault, f.help)
	}
	text.WriteString("  or the name of an XKS error to return: " + string(xks.ThrottlingException) + ", " +
		string(xks.InternalException) + ", ...")
	return text.String()
}

// Check returns an error if f is neither empty nor a known fault.
func (f Fault) Check() error {
	for _, known := range faults {
		if f == known.fault {
			return nil
		}
	}
	if f != "" && xks.ErrorName(f).Status() == 0 {
		return fmt.Errorf("unknown fault %q; choose one of:\n%s", string(f), FaultTable())
	}
	return nil
}

// affectsConnections reports whether the fault applies at connection setup, so that existing
// connections must be closed.
func (f Fault) affectsConnections() bool {
	return slices.Contains([]Fault{Down, Expired, Foreign, Misnamed}, f)
}

// errorFor returns the XKS error that the fault injects for an operation, or nil.
func (f Fault) errorFor(operation string) error {
	name := xks.ErrorName(f)
	switch name {
	case xks.ValidationException, xks.AccessDeniedException, xks.KeyNotFoundException:
		if operation == health {
			return nil
		}
	case xks.InvalidKeyUsageException:
		if operation != encrypt && operation != decrypt {
			return nil
		}
	case xks.InvalidCiphertextException:
		if operation != decrypt {
			return nil
		}
	}
	if name.Status() == 0 {
		return nil
	}
	return errorf(name, "injected fault")
}

// respond writes a malformed or slow response if the fault requires one, and reports whether it
// did.
func (f Fault) respond(
	ctx context.Context, w http.ResponseWriter, body []byte, wait func(context.Context, time.Duration) error,
) bool {
	switch f {
	case Garbage:
		w.Header().Set("Content-Type", "text/html")
		fmt.Fprint(w, "<html><body>It works!</body></html>")
	case Endless:
		for {
			if _, err := w.Write(make([]byte, 4<<10)); err != nil {
				return true
			}
		}
	case Dripping:
		for i := range body {
			if err := wait(ctx, 20*time.Millisecond); err != nil {
				return true
			}
			_, _ = w.Write(body[i : i+1])
			_ = http.NewResponseController(w).Flush()
		}
	case Redirect:
		w.Header().Set("Location", "https://elsewhere.example.com/")
		w.WriteHeader(http.StatusTemporaryRedirect)
	default:
		return false
	}
	return true
}
