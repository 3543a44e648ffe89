package rows

// Once is a Reader that asks another one once for each row that is there. The commands of a record read the same few rows
// again and again, and a database takes long for each. The other Reader must not change while a Once is in use.
type Once struct {
	Reader
	found map[string][]byte
}

// NewOnce returns a Once over r.
func NewOnce(r Reader) *Once { return &Once{r, map[string][]byte{}} }

// Get implements Reader.
func (o *Once) Get(key []byte) ([]byte, bool) {
	value, ok := o.found[string(key)]
	if !ok {
		if value, ok = o.Reader.Get(key); ok {
			o.found[string(key)] = value
		}
	}
	return value, ok
}
