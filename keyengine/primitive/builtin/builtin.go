// Package builtin collects the cryptographic providers, exactly one for each key spec.
//
//	set := builtin.Set()
//	signer, err := set.Signer("ECC_NIST_P256", material)
package builtin

import (
	"slices"

	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/primitive/aesgcm"
	"github.com/meridian-kms/meridian/keyengine/primitive/ecdsa"
	"github.com/meridian-kms/meridian/keyengine/primitive/eddsa"
	"github.com/meridian-kms/meridian/keyengine/primitive/hmac"
	"github.com/meridian-kms/meridian/keyengine/primitive/mldsa"
	"github.com/meridian-kms/meridian/keyengine/primitive/mlkem"
	"github.com/meridian-kms/meridian/keyengine/primitive/rsa"
	"github.com/meridian-kms/meridian/keyengine/primitive/secp256k1"
	"github.com/meridian-kms/meridian/keyengine/primitive/sm2"
)

// Providers returns one provider for each key spec.
func Providers() []primitive.Provider {
	return slices.Concat(
		[]primitive.Provider{aesgcm.Provider{}},
		hmac.Providers(),
		ecdsa.Providers(),
		secp256k1.Providers(),
		eddsa.Providers(),
		mldsa.Providers(),
		mlkem.Providers(),
		sm2.Providers(),
		rsa.Providers(),
	)
}

// Set returns the set of all providers.
func Set() primitive.Set { return primitive.NewSet(Providers()...) }
