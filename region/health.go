package region

import (
	"context"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// probeKeyID is a key ID that is never generated, for use in health checks.
const probeKeyID = "00000000-0000-0000-0000-000000000000"

// CheckServing returns nil if this node can serve cryptographic operations now. It runs an Encrypt
// for a nonexistent key through the normal request path, without writing an audit event.
func (r *Region) CheckServing(ctx context.Context, call *kmsapi.Call) error {
	op, _ := kmsapi.Lookup("Encrypt")
	call.Forwarded = true // prevent forwarding to another node
	_, err := r.dispatch(ctx, op, call, &kmsapi.EncryptRequest{KeyId: new(probeKeyID), Plaintext: []byte{0}})
	if staleCouldExplain(err) { // a client error means that the request got as far as the key lookup
		return nil
	}
	return err
}
