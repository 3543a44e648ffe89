package statedb

// OK reports whether verification found no problems.
func (r Report) OK() bool { return r.ChainOK && len(r.Problems) == 0 }
