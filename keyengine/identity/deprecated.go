package identity

// Standing is the former name of [PrincipalStatus].
//
// Deprecated: Use [PrincipalStatus].
type Standing = PrincipalStatus

// Asked is the former name of [Directory.LookupPrincipal].
//
// Deprecated: Use [Directory.LookupPrincipal].
func (d *Directory) Asked(partition string, name string) (*Caller, PrincipalStatus, bool) {
	return d.LookupPrincipal(partition, name)
}

// Known is the former name of [Credential].
//
// Deprecated: Use [Credential].
type Known = Credential

// ErrStranger is the former name of [ErrUnknownCaller].
//
// Deprecated: Use [ErrUnknownCaller].
var ErrStranger = ErrUnknownCaller

// Moment is the former name of [RequestContext].
//
// Deprecated: Use [RequestContext].
type Moment = RequestContext

// Knows is the former name of [Directory.MayExist].
//
// Deprecated: Use [Directory.MayExist].
func (d *Directory) Knows(partition string, name string) bool {
	return d.MayExist(partition, name)
}

// Named is the former name of [RemoteCaller.AuditCaller].
//
// Deprecated: Use [RemoteCaller.AuditCaller].
func (rc *RemoteCaller) Named() *Caller {
	return rc.AuditCaller()
}

// Unshared is the former name of [RemoveFromShares].
//
// Deprecated: Use [RemoveFromShares].
func Unshared(shares []Share, keys []string, principals []string) []Share {
	return RemoveFromShares(shares, keys, principals)
}
