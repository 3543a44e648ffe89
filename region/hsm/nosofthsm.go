//go:build !softhsm

package hsm

// tokenKind is the key storage backend for new clusters.
const tokenKind = fileToken

func openToken(_, dir, pin, lineage string) (token, error) { return openFiles(dir, pin, lineage) }
