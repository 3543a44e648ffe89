package keyengine

import (
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Place is where an engine runs.
type Place struct {
	Partition string // "aws"
	Region    string // "us-east-1"
}

// Ref names a key in every Region: related multi-Region keys have the same one.
type Ref struct {
	Account string
	KeyID   string
}

func (r Ref) String() string { return r.Account + "/" + r.KeyID }

// keyARN is the name of ref's key in a Region of this partition.
func (p Place) keyARN(region string, ref Ref) string {
	return arn.Key{Partition: p.Partition, Region: region, Account: ref.Account, ID: ref.KeyID}.String()
}

// aliasARN is the name of an alias in this Region; name begins with "alias/".
func (p Place) aliasARN(account, name string) string {
	return arn.Alias{Partition: p.Partition, Region: p.Region, Account: account, Name: name}.String()
}

// Facts is what was found out before a command is decided.
type Facts struct {
	Now            int64 // Region time, ms since 1970 UTC
	RequestID      string
	Caller         kmsapi.Principal
	HandoffTimeout int64        // ms; an UpdatePrimaryRegion that did not get on in this time is given up
	Regions        []string     // of this cluster; a ReplicateKey elsewhere is refused. Empty: any Region
	Asker          *AuthRequest // decides what the caller may do; nil: there is no caller, the Region does its own work
	Identify       Identify     // nil: nobody is known
	Leaf           uint64       // no earlier leader can have used this leaf of the key hierarchy, or a later one
	// Seeding marks a request from a seed file. Its tags may contain any character, as earlier releases allowed.
	Seeding bool
}

// NewMaterial is key material that was made or opened for a command, before it was decided. The decision gives it a Leaf. Its
// secret, wrapped under that leaf's key, travels beside the record.
type NewMaterial struct {
	ID   family.MaterialID `cbor:"1,keyasint"`
	Leaf uint64            `cbor:"2,keyasint"`
}
