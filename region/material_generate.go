package region

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// Generator generates key material. RSA generation takes seconds of CPU time, so implementations
// limit its concurrency without delaying other key specs.
type Generator interface {
	// Generate returns new key material of the given spec. It returns a *kmsapi.Error for the
	// client, ctx.Err(), or an internal error.
	Generate(ctx context.Context, account, spec string) (primitive.Material, error)
}

// slowKeyGenTimeout is the extra time allowed for a request that generates an RSA key. The total
// stays below 30 seconds, the socket timeout of the SDK for Java 2.
const slowKeyGenTimeout = 22 * time.Second

// errKeyGenTimeout is returned when a request times out while key material is being generated.
var errKeyGenTimeout = &kmsapi.Error{
	Code: kmsapi.DependencyTimeoutException, Message: "The system timed out while generating key material. Try again.",
}

// slowSpecPrefix identifies the key specs that take seconds to generate.
const slowSpecPrefix = "RSA_"

func isSlowSpec(spec string) bool { return strings.HasPrefix(spec, slowSpecPrefix) }

// boundedGenerator generates key material on demand and limits concurrent RSA generation.
type boundedGenerator struct {
	set    primitive.Set
	random io.Reader
	slots  chan struct{} // semaphore for RSA generation
}

// newBoundedGenerator returns a Generator that leaves one CPU free, if there are several.
func newBoundedGenerator(set primitive.Set, random io.Reader) *boundedGenerator {
	return &boundedGenerator{set: set, random: random, slots: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)-1))}
}

// Generate implements Generator.
func (b *boundedGenerator) Generate(ctx context.Context, _, spec string) (primitive.Material, error) {
	if isSlowSpec(spec) {
		select {
		case b.slots <- struct{}{}:
			defer func() { <-b.slots }()
		case <-ctx.Done():
			return primitive.Material{}, ctx.Err()
		}
	}
	return b.set.Generate(spec, b.random)
}

// generate returns new key material for a request. It converts cancellation to errKeyGenTimeout.
func (st *state) generate(ctx context.Context, account, spec string) (primitive.Material, error) {
	m, err := st.Generator.Generate(ctx, account, spec)
	if ctx.Err() != nil {
		m.Destroy()
		return primitive.Material{}, errKeyGenTimeout
	}
	var apiErr *kmsapi.Error
	switch {
	case errors.As(err, &apiErr):
		return primitive.Material{}, apiErr
	case err != nil:
		return primitive.Material{}, fmt.Errorf("generate key material: %w", err)
	}
	return m, nil
}

// specToGenerate returns the key spec that the leader must generate for a request, or "" if the
// request names none. Import wrapping keys are also generated on the leader, so that a client that
// retries after a timeout can get the key generated for its first attempt.
func specToGenerate(in kmsapi.Input) string {
	switch in := in.(type) {
	case *kmsapi.CreateKeyRequest:
		if in.KeySpec != nil {
			return string(*in.KeySpec)
		}
		if in.CustomerMasterKeySpec != nil {
			return string(*in.CustomerMasterKeySpec)
		}
	case *kmsapi.GetParametersForImportRequest:
		return string(*in.WrappingKeySpec)
	}
	return ""
}

// MayTakeLong reports whether an unparsed request might generate an RSA key, in which case a node
// can take up to 25 seconds to respond.
func MayTakeLong(operation string, body []byte) bool {
	switch operation {
	case "CreateKey", "GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext", "GetParametersForImport":
		return bytes.Contains(body, []byte(slowSpecPrefix))
	}
	return false
}
