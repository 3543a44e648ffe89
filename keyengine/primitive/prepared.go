package primitive

// Prepared caches a private key parsed from a Material, because parsing an RSA key costs more than
// many operations with it. The cached key becomes unusable when the Material is destroyed.
//
// Like Material, it hides the key from fmt and reflection. The zero Prepared behaves as destroyed.
type Prepared[K any] struct {
	material Material
	reveal   func() K
}

// Prepare parses m and caches the result. It returns ErrMaterial if parsing fails or m is
// destroyed. parse must not retain its argument.
func Prepare[K any](m Material, parse func(raw []byte) (K, error)) (Prepared[K], error) {
	var key K
	err := m.Use(func(raw []byte) (err error) {
		key, err = parse(raw)
		return err
	})
	if err != nil {
		return Prepared[K]{}, ErrMaterial
	}
	return Prepared[K]{material: m, reveal: func() K { return key }}, nil
}

// Use calls f with the parsed key, or returns ErrDestroyed. A concurrent Destroy does not interrupt
// f.
func (p Prepared[K]) Use(f func(key K) error) error {
	if p.reveal == nil {
		return ErrDestroyed
	}
	return p.material.Use(func([]byte) error { return f(p.reveal()) })
}

// With is like [Prepared.Use] for a function that also returns a value.
func With[K, V any](p Prepared[K], f func(key K) (V, error)) (result V, err error) {
	err = p.Use(func(key K) (err error) {
		result, err = f(key)
		return err
	})
	return result, err
}

// EncodePublicKey parses the private key in m and returns its public key as encoded by encode.
func EncodePublicKey[K any](
	m Material, parse func(raw []byte) (K, error), encode func(key K) ([]byte, error),
) ([]byte, error) {
	key, err := Prepare(m, parse)
	if err != nil {
		return nil, err
	}
	return With(key, encode)
}
