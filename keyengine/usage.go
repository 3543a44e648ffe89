package keyengine

import (
	"crypto/sha256"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// MaxUses is the maximum number of uses in one RecordUse command.
const MaxUses = 256

// maxRequestID is the maximum length of Use.RequestID in bytes.
const maxRequestID = 64

// Use describes one successful cryptographic operation with a key, for GetKeyLastUsage.
type Use struct {
	Account   string `cbor:"1,keyasint"`
	KeyID     string `cbor:"2,keyasint"`
	Operation string `cbor:"3,keyasint"`
	At        int64  `cbor:"4,keyasint"` // Region time, in Unix milliseconds
	RequestID string `cbor:"5,keyasint"`
}

// Ref returns the key that was used.
func (u Use) Ref() Ref { return Ref{Account: u.Account, KeyID: u.KeyID} }

// TracksUse reports whether a successful op updates a key's last usage. Cryptographic operations
// do; GetPublicKey and DescribeKey do not.
func TracksUse(op string) bool {
	o, ok := kmsapi.Lookup(op)
	return ok && o.Kind == kmsapi.DataPlane && op != "GenerateRandom"
}

// RecordUse is the command with which a node reports a batch of key uses. Only the latest use of
// each key is kept. Uses of unknown keys and uses older than the stored one are ignored.
type RecordUse struct{ Uses []Use }

// KeyUsed records the latest use of one or more keys.
type KeyUsed struct {
	Uses []Use `cbor:"1,keyasint"`
}

// decide emits one event with the latest use of each key, unless the stored use is at least as recent.
func (c RecordUse) decide(d *draft) (any, error) {
	if len(c.Uses) > MaxUses {
		return nil, validationError("usage report has %d entries, more than the maximum of %d", len(c.Uses), MaxUses)
	}
	newest := map[Ref]Use{}
	var order []Ref // keys of newest, in a deterministic order
	for _, u := range c.Uses {
		if err := d.checkUse(u); err != nil {
			return nil, err
		}
		u.At = min(u.At, d.facts.Now) // the reporting node's clock may be ahead
		known, ok := newest[u.Ref()]
		switch {
		case !ok && d.isLatestUse(u):
			order = append(order, u.Ref())
			newest[u.Ref()] = u
		case ok && u.At >= known.At:
			newest[u.Ref()] = u
		}
	}
	if len(order) == 0 {
		return nil, nil
	}
	e := KeyUsed{}
	for _, ref := range order {
		e.Uses = append(e.Uses, newest[ref])
	}
	d.emit(e)
	return nil, nil
}

func (d *draft) checkUse(u Use) error {
	if !TracksUse(u.Operation) || u.RequestID == "" || len(u.RequestID) > maxRequestID {
		return validationError("usage report has an untracked operation or an invalid request ID")
	}
	return d.checkRef(u.Ref())
}

// isLatestUse reports whether u should replace the key's stored last use. Within one millisecond,
// the later report wins. A use that predates the key's creation belongs to a deleted replica with
// the same ID and is ignored.
func (v *View) isLatestUse(u Use) bool {
	key, ok := load[Key](v.rows, keyRow(u.Ref()))
	if !ok || u.At < key.CreatedAt {
		return false
	}
	known, ok := v.lastUse(u.Ref())
	return !ok || u.At > known.At || (u.At == known.At && u.RequestID != known.RequestID)
}

// usageEntry is a key's last use, stored under the row key prefix "c/used/".
type usageEntry struct {
	_         struct{} `cbor:",toarray"`
	Operation string
	At        int64
	RequestID string
}

// usedRow returns the row that stores a key's last use. It is separate from the key's main row,
// because any write to that row evicts the key's unwrapped material from the nodes' caches.
func usedRow(ref Ref) []byte { return []byte(prefixUsed + ref.String()) }

func (v *View) lastUse(ref Ref) (*usageEntry, bool) { return load[usageEntry](v.rows, usedRow(ref)) }

// GetKeyLastUsage returns the key's latest cryptographic use in this Region. Tracking starts when
// the key is created.
func (v *View) GetKeyLastUsage(f Facts, in *kmsapi.GetKeyLastUsageRequest) (*kmsapi.GetKeyLastUsageResponse, error) {
	t, err := v.resolveAndCheck(f, "GetKeyLastUsage", in.KeyId)
	if err != nil {
		return nil, err
	}
	created := t.key().CreatedAt
	out := &kmsapi.GetKeyLastUsageResponse{
		KeyId: new(t.ref.KeyID), KeyCreationDate: timestamp(created), TrackingStartDate: timestamp(created),
		KeyLastUsage: new(kmsapi.KeyLastUsageData), // empty, not absent, for an unused key
	}
	if u, ok := v.lastUse(t.ref); ok {
		*out.KeyLastUsage = kmsapi.KeyLastUsageData{
			Operation: new(kmsapi.KeyLastUsageTrackingOperation(u.Operation)), Timestamp: timestamp(u.At),
			KmsRequestId: new(u.RequestID), CloudTrailEventId: new(UseEventID(t.arn, u.RequestID)),
		}
	}
	return out, nil
}

// UseEventID derives the CloudTrail event ID for a request's use of a key. It is deterministic so
// that the audit log and GetKeyLastUsage agree, and it differs for each key in a request.
func UseEventID(keyARN, requestID string) string {
	text := append(append(make([]byte, 0, 192), keyARN...), '\n')
	sum := sha256.Sum256(append(text, requestID...))
	u := [16]byte(sum[:16])
	u[6], u[8] = u[6]&0x0f|0x80, u[8]&0x3f|0x80 // set the version 8 UUID and variant bits
	return arn.NewKeyID(u, false)               // key IDs use the UUID text format
}

func (e KeyUsed) evolve(s state) {
	for _, u := range e.Uses {
		s.put(usedRow(u.Ref()), &usageEntry{Operation: u.Operation, At: u.At, RequestID: u.RequestID})
	}
}
