package rows

// Once is the former name of [Cache].
//
// Deprecated: Use [Cache].
type Once = Cache

// NewOnce is the former name of [NewCache].
//
// Deprecated: Use [NewCache].
func NewOnce(r Reader) *Cache {
	return NewCache(r)
}

// Take is the former name of [Overlay.Merge].
//
// Deprecated: Use [Overlay.Merge].
func (o *Overlay) Take(over *Overlay) {
	o.Merge(over)
}

// Holds is the former name of [Overlay.Modified].
//
// Deprecated: Use [Overlay.Modified].
func (o *Overlay) Holds(key []byte) bool {
	return o.Modified(key)
}
