package kmsapi

// Fault is the former name of [Error].
//
// Deprecated: Use [Error].
type Fault = Error

// Replied is the former name of [Call.ResponseHeader].
//
// Deprecated: Use [Call.ResponseHeader].
func (c *Call) Replied(name string) string {
	return c.ResponseHeader(name)
}
