package rows

// Cache is a Reader that memoizes successful Gets, because the commands in one log record
// repeatedly read the same few rows from the database. The underlying Reader must not change while
// the Cache is in use.
type Cache struct {
	Reader
	found map[string][]byte
}

// NewCache returns an empty Cache over r.
func NewCache(r Reader) *Cache { return &Cache{r, map[string][]byte{}} }

// Get implements Reader.
func (c *Cache) Get(key []byte) ([]byte, bool) {
	value, ok := c.found[string(key)]
	if !ok {
		value, ok = c.Reader.Get(key)
		if ok {
			c.found[string(key)] = value
		}
	}
	return value, ok
}
