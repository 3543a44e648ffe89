package primitive

// PublicHalf is the former name of [EncodePublicKey].
//
// Deprecated: Use [EncodePublicKey].
func PublicHalf[K any](
	m Material, parse func(raw []byte) (K, error), encode func(key K) ([]byte, error),
) ([]byte, error) {
	return EncodePublicKey[K](m, parse, encode)
}

// OneDER is the former name of [IsSingleDER].
//
// Deprecated: Use [IsSingleDER].
func OneDER(raw []byte) bool {
	return IsSingleDER(raw)
}
