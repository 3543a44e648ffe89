package rsa

import (
	"crypto/rsa"
	"math/big"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

const minExponent = 1<<16 + 1

// parse parses a PKCS #8 DER key and checks its size, factor count and exponent. It does not test
// the factors for primality.
func (p Provider) parse(raw []byte) (*rsa.PrivateKey, error) {
	key, err := primitive.ParsePKCS8[*rsa.PrivateKey](raw)
	if err != nil || key.N.BitLen() != p.Bits || len(key.Primes) != 2 || key.E < minExponent {
		return nil, primitive.ErrMaterial
	}
	return key, nil
}

// hasPrimeFactors reports whether the key's two factors are distinct primes, using Baillie-PSW and
// one Miller-Rabin round. A composite factor would silently make the key easy to break.
func hasPrimeFactors(key *rsa.PrivateKey) bool {
	p, q := key.Primes[0], key.Primes[1]
	return p.Cmp(q) != 0 && p.ProbablyPrime(1) && q.ProbablyPrime(1)
}

// material returns the key's canonical PKCS #8 encoding, with the larger prime first and the
// smallest valid private exponent.
func material(key *rsa.PrivateKey) (primitive.Material, error) {
	p, q := key.Primes[0], key.Primes[1]
	if p.Cmp(q) < 0 {
		p, q = q, p
	}
	canonical := &rsa.PrivateKey{PublicKey: key.PublicKey, D: exponent(p, q, key.E), Primes: []*big.Int{p, q}}
	if canonical.D == nil || canonical.Validate() != nil {
		return primitive.Material{}, primitive.ErrMaterial
	}
	canonical.Precompute()
	return primitive.MarshalPKCS8(canonical)
}

// exponent returns the private exponent, the inverse of e modulo lcm(p-1, q-1), or nil if there is
// none.
func exponent(p, q *big.Int, e int) *big.Int {
	one := big.NewInt(1)
	a, b := new(big.Int).Sub(p, one), new(big.Int).Sub(q, one)
	lambda := new(big.Int).Mul(a, b)
	lambda.Div(lambda, new(big.Int).GCD(nil, nil, a, b))
	return new(big.Int).ModInverse(big.NewInt(int64(e)), lambda)
}
