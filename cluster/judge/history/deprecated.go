package history

// Ask is the former name of [Request].
//
// Deprecated: Use [Request].
type Ask = Request

// Answer is the former name of [Response].
//
// Deprecated: Use [Response].
type Answer = Response

// Seen is the former name of [Exchange].
//
// Deprecated: Use [Exchange].
type Seen = Exchange

// Place is the former name of [ParseSessionToken].
//
// Deprecated: Use [ParseSessionToken].
func Place(token string) (string, uint64, bool) {
	return ParseSessionToken(token)
}
