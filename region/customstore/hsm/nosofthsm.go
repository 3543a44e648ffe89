//go:build !softhsm

package hsm

// defaultToken is the key storage backend for new clusters.
const defaultToken = fileToken

func openToken(_, dir, pin, lineage string) (token, error) { return openFiles(dir, pin, lineage) }
