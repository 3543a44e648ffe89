package policy

// Whom is the former name of [PrincipalRef].
//
// Deprecated: Use [PrincipalRef].
type Whom = PrincipalRef

// Near is the former name of [NearMiss].
//
// Deprecated: Use [NearMiss].
type Near = NearMiss

// Defect is the former name of [Diagnose].
//
// Deprecated: Use [Diagnose].
func Defect(text string) error {
	return Diagnose(text)
}

// For is the former name of [Document.BindIDs].
//
// Deprecated: Use [Document.BindIDs].
func (d *Document) For(id func(arn string) string) *Document {
	return d.BindIDs(id)
}

// Is is the former name of [Principal.MatchesID].
//
// Deprecated: Use [Principal.MatchesID].
func (p *Principal) Is(id string) bool {
	return p.MatchesID(id)
}

// AcrossAccounts is the former name of [SupportsCrossAccount].
//
// Deprecated: Use [SupportsCrossAccount].
func AcrossAccounts(action string) bool {
	return SupportsCrossAccount(action)
}
