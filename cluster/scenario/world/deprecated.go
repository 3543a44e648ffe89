package world

// Looks is the former name of [ProbeAgent].
//
// Deprecated: Use [ProbeAgent].
const Looks = ProbeAgent

// Answer is the former name of [Response].
//
// Deprecated: Use [Response].
type Answer = Response

// AnswerOf is the former name of [ParseResponse].
//
// Deprecated: Use [ParseResponse].
func AnswerOf(status int, body []byte) Response {
	return ParseResponse(status, body)
}

// Refusal is the former name of [RejectedError].
//
// Deprecated: Use [RejectedError].
type Refusal = RejectedError

// ErrUnable is the former name of [ErrUnsupported].
//
// Deprecated: Use [ErrUnsupported].
var ErrUnable = ErrUnsupported

// Inside is the former name of [IntraRegionFaults].
//
// Deprecated: Use [IntraRegionFaults].
const Inside = IntraRegionFaults
