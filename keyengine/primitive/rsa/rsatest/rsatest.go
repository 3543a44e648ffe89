// Package rsatest has two RSA keys of each size, which openssl made. Making one takes up to seconds, and few tests need a new one.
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

// Generator makes material of every spec. For RSA the two keys of a size take turns.
type Generator struct{ made atomic.Int64 }

// Generate implements region.Generator.
func (g *Generator) Generate(_ context.Context, _, spec string) (primitive.Material, error) {
	if !strings.HasPrefix(spec, "RSA_") {
		return builtin.Set().Generate(spec, rand.Reader)
	}
	der, err := Key(spec, int(g.made.Add(1)%2))
	return primitive.NewMaterial(der), err
}
