// Package rsatest provides two pregenerated RSA keys of each size, created with OpenSSL, because
// generating one can take seconds.
package rsatest

import (
	"context"
	"crypto/rand"
	"embed"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
)

//go:embed keys
var keys embed.FS

// Key returns key 0 or 1 of a spec such as RSA_2048, as PKCS #8.
func Key(spec string, which int) ([]byte, error) {
	return keys.ReadFile(fmt.Sprintf("keys/%s.%d.der", strings.TrimPrefix(spec, "RSA_"), which))
}

// Generator generates key material for any key spec. For RSA it alternates between the two
// pregenerated keys.
type Generator struct{ count atomic.Int64 }

// Generate creates key material for a key spec. It implements region.Generator.
func (g *Generator) Generate(_ context.Context, _, spec string) (primitive.Material, error) {
	if !strings.HasPrefix(spec, "RSA_") {
		return builtin.Set().Generate(spec, rand.Reader)
	}
	der, err := Key(spec, int(g.count.Add(1)%2))
	return primitive.NewMaterial(der), err
}
