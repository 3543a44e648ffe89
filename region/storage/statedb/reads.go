package statedb

import "github.com/meridian-kms/meridian/keyengine/rows"

// Reads adapts a [Store] to the read interface that package region uses to serve requests.
type Reads struct{ Store }

// View calls f with a point-in-time view of the applied state, which is valid until f returns.
func (r Reads) View(f func(rows.Reader)) {
	v := r.Store.View()
	defer v.Close()
	f(v)
}

// Time returns the Region time of the last applied record, in Unix milliseconds.
func (r Reads) Time() int64 { return r.Meta().At }

// Life returns the Region's life recorded in the store's metadata.
func (r Reads) Life() uint64 { return r.Meta().Life }
