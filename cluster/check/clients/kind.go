package clients

import (
	"cmp"
	"strings"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/keyengine/keystate"
)

// A kind holds the properties of a key that never change. Empty strings stand for the defaults: AWS_KMS,
// SYMMETRIC_DEFAULT and ENCRYPT_DECRYPT.
type kind struct {
	origin, spec, usage string
	multi               bool
}

const external = "EXTERNAL"

func kindOf(metadata *history.Response) kind {
	return kind{origin: metadata.Origin, spec: metadata.Spec, usage: metadata.Usage, multi: metadata.MultiRegion}
}

func (k *kind) isGenerated() bool     { return k.origin == "" }
func (k *kind) isImported() bool      { return k.origin == external }
func (k *kind) isInKMS() bool         { return k.isGenerated() || k.isImported() }
func (k *kind) isSymmetric() bool     { return k.spec == "" }
func (k *kind) isAsymmetric() bool    { return !k.isSymmetric() && !strings.HasPrefix(k.spec, "HMAC") }
func (k *kind) isMultiRegion() bool   { return k.multi }
func (k *kind) rotates() bool         { return k.isSymmetric() && k.isInKMS() }
func (k *kind) rotatesByItself() bool { return k.isSymmetric() && k.isGenerated() }

func (k *kind) String() string {
	scope := "single-Region"
	if k.multi {
		scope = "multi-Region"
	}
	return "a " + scope + " " + cmp.Or(k.spec, "SYMMETRIC_DEFAULT") + " key for " + cmp.Or(k.usage, encryption) +
		" with the origin " + cmp.Or(k.origin, "AWS_KMS")
}

// hasUsage reports whether the key has the usage and the spec that operation o needs.
func (k *kind) hasUsage(o *operation) bool {
	usageFits := o.usage == "" || o.usage == cmp.Or(k.usage, encryption)
	return usageFits && (!o.symmetric || k.isSymmetric())
}

// supports reports whether operation o applies to this kind of key.
func (k *kind) supports(o *operation) bool { return o.supports == nil || o.supports(k) }

// findKind infers the key's kind from the responses. A kind never changes, so a later response can only make
// the checks of earlier ones stricter. What no response rules out stays possible.
func (a *analysis) findKind(f *family) {
	f.mayImport = true
	f.mayBeInStore = !f.multi // custom key stores do not support multi-Region keys
	for _, r := range f.requests {
		showsKind := a.detailed && r.ok() && r.op.shows(keyKind)
		if showsKind && a.extended && f.described == nil {
			f.described = r
		}
		changesImport := r.ok() && r.op.changes(importedMaterials)
		switch {
		case changesImport || r.Response.Origin == external || r.Response.State == keystate.PendingImport:
			f.imported = true
			f.mayBeInStore = false
		case showsKind: // AWS_KMS or a custom key store
			f.mayImport = false
			f.mayBeInStore = r.Response.Origin != ""
		case r.op.effect == create && r.ok(): // a key for imported material would be PendingImport
			f.mayImport = false
		}
		if r.Response.Material != "" { // only a symmetric key has material IDs
			f.symmetric = true
		}
	}
	if a.detailed && f.creation != nil { // CreateKey's response overrides the others
		f.imported = f.creation.Response.Origin == external
	}
	if f.symmetric { // known from a material ID, which a key in a custom key store lacks
		f.mayBeInStore = false
	}
	f.mayImport = f.mayImport || f.imported
}

// kindAt returns the kind of the key that request r is about, or nil if it is unknown. A client that chooses a key's
// ID can give it to another key in another Region, or after a restore.
func (f *family) kindAt(r *request) *kind {
	if f.described == nil {
		return nil
	}
	sameKey := f.origin() != nil || f.described.Region == r.Region
	if !sameKey || max(r.End, f.described.End) >= f.restored {
		return nil
	}
	return new(kindOf(&f.described.Response))
}
