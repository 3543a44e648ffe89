package policy

// SharedName is the name of the additional key policy that AWS RAM attaches to a shared key.
const SharedName = "AWS_RAM"

// ParseShared parses a key policy generated for an AWS RAM share. Such a policy has the key's ARN
// as its Resource and no Deny statements. Errors include the location.
func ParseShared(text string) (*Document, error) {
	return read(text, keyPolicyGrammar)
}

// merged combines the results of a key's default and AWS_RAM policies. An Allow in either is
// sufficient.
func (r resourceResult) merged(shared resourceResult) resourceResult {
	if shared.match > r.match {
		r.allow, r.match = shared.allow, shared.match
	}
	if r.delegation.Statement == 0 {
		r.delegation = shared.delegation
	}
	return r
}
