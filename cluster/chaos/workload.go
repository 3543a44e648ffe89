package chaos

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos/requestgen"
	"github.com/meridian-kms/meridian/cluster/check/history"
)

// Class groups the workload's keys by the operations performed on them.
type Class string

// Key classes in the workload.
const (
	SingleRegion  Class = "local"  // keys with state changes, rotation, aliases and grants
	Deletable     Class = "doomed" // single-Region keys that are deleted and replaced
	MovingPrimary Class = "mobile" // keys replicated to every Region, whose primary moves
	Churn         Class = "churn"  // multi-Region keys whose replicas are created and deleted

	Signing  Class = "signing"  // asymmetric keys, replicated to every Region
	Imported Class = "imported" // keys replicated to every Region, whose material is imported and deleted

	// One key for each of the other key usages, replicated to every Region.
	macKeys       Class = "mac"
	agreementKeys Class = "agreement"
	kemKeys       Class = "kem"

	expiringKeys Class = "expiring" // like Imported, but the material also expires and is rotated
)

// classes lists the key classes in the order in which their keys are created.
var classes = []Class{
	SingleRegion, Deletable, MovingPrimary, Churn, Signing, Imported, macKeys, agreementKeys, kemKeys, expiringKeys,
}

func (c Class) multiRegion() bool { return c != SingleRegion && c != Deletable }

func (c Class) kind() requestgen.Kind {
	switch c {
	case Signing:
		return requestgen.Signing
	case Imported, expiringKeys:
		return requestgen.Imported
	case macKeys:
		return requestgen.MAC
	case agreementKeys:
		return requestgen.Agreement
	case kemKeys:
		return requestgen.KEM
	}
	return requestgen.Symmetric
}

// secondAccount owns the later keys of each class. The default account owns the others.
const secondAccount = "111122223333"

// accountOf returns the account that owns a key and sends its requests.
func accountOf(c Class, slot int) string {
	if 2*slot >= slotsOf(c) {
		return secondAccount
	}
	return history.DefaultAccount
}

// Number of keys in each class: per Region for SingleRegion and Deletable, and cluster-wide for the others.
const (
	singleRegionKeys  = 4
	deletableKeys     = 2
	movingPrimaryKeys = 5
	churnKeys         = 3
	signingKeys       = 2
	importedKeys      = 1
	aliases           = 5 // per Region and account
)

// A Step describes one client request of the workload. Key IDs are not known in advance, so it
// names its key by group (Class) and index in that group (Slot).
type Step struct {
	Operation    string        `json:"op"`
	Class        Class         `json:"class"`
	Slot         int           `json:"slot"`
	Region       string        `json:"region"`
	Other        string        `json:"other,omitempty"` // destination Region for a replica or primary
	Alias        string        `json:"alias,omitempty"`
	Text         string        `json:"text"` // unique value for descriptions and plaintexts
	Pick         int           `json:"pick"` // selects a saved ciphertext or grant, and other parameters
	Pause        time.Duration `json:"pauseNanos"`
	CrossAccount bool          `json:"guest,omitempty"`
}

// weighted is an operation on a key class with its relative frequency in the workload.
type weighted struct {
	weight int
	class  Class
	op     string
	alias  bool
}

// allowsCrossAccount reports whether the account that does not own the key sends some of these requests. Its access
// shows which policy and grants a Region applies.
func (w weighted) allowsCrossAccount() bool {
	switch w.op {
	case "DescribeKey":
		return !w.alias && w.class == SingleRegion
	case "Encrypt":
		return !w.alias && (w.class == SingleRegion || w.class == MovingPrimary)
	}
	return false
}

// mix returns the workload's operations. Each row has a relative frequency, a class of keys, an
// operation, and whether the request names an alias.
func mix() []weighted {
	return []weighted{
		{20, SingleRegion, "DescribeKey", false},
		{10, SingleRegion, "UpdateKeyDescription", false},
		{8, SingleRegion, "Encrypt", false},
		{8, SingleRegion, "Decrypt", false},
		{4, SingleRegion, "GenerateDataKey", false},
		{2, SingleRegion, "DisableKey", false},
		{5, SingleRegion, "EnableKey", false},
		{1, SingleRegion, "RotateKeyOnDemand", false},
		{2, SingleRegion, "CreateAlias", true},
		{3, SingleRegion, "UpdateAlias", true},
		{2, SingleRegion, "DeleteAlias", true},
		{5, SingleRegion, "DescribeKey", true},
		{1, SingleRegion, "ListAliases", false},
		{2, SingleRegion, "CreateGrant", false},
		{2, SingleRegion, "RevokeGrant", false},
		{2, SingleRegion, "ListGrants", false},
		{4, Deletable, "DescribeKey", false},
		{2, Deletable, "ScheduleKeyDeletion", false},
		{2, Deletable, "CancelKeyDeletion", false},
		{2, Deletable, "EnableKey", false},
		{12, MovingPrimary, "DescribeKey", false},
		{6, MovingPrimary, "UpdateKeyDescription", false},
		{6, MovingPrimary, "Encrypt", false},
		{8, MovingPrimary, "Decrypt", false},
		{1, MovingPrimary, "RotateKeyOnDemand", false},
		{2, MovingPrimary, "UpdatePrimaryRegion", false},
		{3, Churn, "DescribeKey", false},
		{2, Churn, "ReplicateKey", false},
		{2, Churn, "ScheduleKeyDeletion", false},
		{1, Churn, "CancelKeyDeletion", false},
		{1, Churn, "EnableKey", false},
		{1, Churn, "TagResource", false},
		{2, Churn, "ListResourceTags", false},

		{2, SingleRegion, "Encrypt", true},
		{2, SingleRegion, "TagResource", false},
		{1, SingleRegion, "UntagResource", false},
		{3, SingleRegion, "ListResourceTags", false},
		{3, SingleRegion, "PutKeyPolicy", false},
		{2, SingleRegion, "GetKeyPolicy", false},
		{1, SingleRegion, "EnableKeyRotation", false},
		{1, SingleRegion, "DisableKeyRotation", false},
		{2, SingleRegion, "GetKeyRotationStatus", false},

		{2, MovingPrimary, "DisableKey", false},
		{5, MovingPrimary, "EnableKey", false},
		{3, MovingPrimary, "TagResource", false},
		{1, MovingPrimary, "UntagResource", false},
		{6, MovingPrimary, "ListResourceTags", false},
		{1, MovingPrimary, "PutKeyPolicy", false},
		{2, MovingPrimary, "GetKeyPolicy", false},
		{1, MovingPrimary, "EnableKeyRotation", false},
		{1, MovingPrimary, "DisableKeyRotation", false},
		{3, MovingPrimary, "GetKeyRotationStatus", false},
		{1, MovingPrimary, "ListKeyRotations", false},

		{3, Signing, "Sign", false},
		{3, Signing, "Verify", false},
		{1, Signing, "DisableKey", false},
		{2, Signing, "EnableKey", false},

		{2, Imported, "ImportKeyMaterial", false},
		{1, Imported, "DeleteImportedKeyMaterial", false},
		{2, Imported, "Encrypt", false},
		{2, Imported, "Decrypt", false},
		{1, Imported, "DescribeKey", false},

		{1, SingleRegion, "RetireGrant", false},
		{1, SingleRegion, "ListRetirableGrants", false},
		{1, SingleRegion, "ListKeys", false},
		{1, SingleRegion, "ListKeyPolicies", false},
		{1, SingleRegion, "GetKeyLastUsage", false},
		{1, SingleRegion, "GenerateRandom", false},
		{1, SingleRegion, "GenerateDataKeyPair", false},
		{1, SingleRegion, "GenerateDataKeyPairWithoutPlaintext", false},
		{1, MovingPrimary, "GenerateDataKeyWithoutPlaintext", false},
		{2, MovingPrimary, "ReEncrypt", false},
		{1, macKeys, "GenerateMac", false},
		{1, macKeys, "VerifyMac", false},
		{1, agreementKeys, "GetPublicKey", false},
		{1, agreementKeys, "DeriveSharedSecret", false},
		{1, kemKeys, "Encapsulate", false},
		{1, kemKeys, "Decapsulate", false},

		{1, SingleRegion, "GenerateDataKeyWithoutPlaintext", false},
		{1, SingleRegion, "ReEncrypt", false},
		{1, SingleRegion, "ListKeyRotations", false},
		{1, MovingPrimary, "GenerateDataKey", false},
		{1, MovingPrimary, "GenerateDataKeyPair", false},
		{1, MovingPrimary, "GenerateDataKeyPairWithoutPlaintext", false},
		{1, MovingPrimary, "ListKeyPolicies", false},
		{1, MovingPrimary, "GetKeyLastUsage", false},

		{1, MovingPrimary, "CreateAlias", true},
		{1, MovingPrimary, "UpdateAlias", true},
		{1, MovingPrimary, "ListAliases", false},
		{2, MovingPrimary, "CreateGrant", false},
		{1, MovingPrimary, "RevokeGrant", false},
		{1, MovingPrimary, "RetireGrant", false},
		{2, MovingPrimary, "ListGrants", false},

		{1, Churn, "UpdateAlias", true},
		{1, Churn, "ListAliases", false},
		{1, Churn, "CreateGrant", false},
		{1, Churn, "ListGrants", false},
		{1, Churn, "UpdateKeyDescription", false},
		{1, Churn, "PutKeyPolicy", false},
		{1, Churn, "GetKeyPolicy", false},
	}
}

// A Script generates one client's deterministic, pseudo-random sequence of requests.
type Script struct {
	r      *rand.Rand
	client int
	shape  Shape
	mix    []weighted
	total  int
	pace   time.Duration
	n      int

	onlyRegion        int  // index, modulo their number, of the only Region that the client calls; or anyRegion
	firstKeys         bool // use only the first key of each class
	crossAccountEvery int  // one in this many eligible requests comes from the other account; 0 means none
}

const anyRegion = -1

// newScript returns the request generator for a client, numbered from 0. The mean delay between
// requests is pace. Even-numbered clients use only one Region, so that a healthy Region stays under
// load while other clients block on an unavailable one.
func newScript(seed uint64, client int, s Shape, pace time.Duration) *Script {
	c := &Script{r: newRand(seed, streamClients+client), client: client, shape: s, pace: pace}
	c.crossAccountEvery = 4
	c.onlyRegion = anyRegion
	if client%2 == 0 {
		c.onlyRegion = client / 2
	}
	c.setMix(mix())
	return c
}

func (script *Script) setMix(mix []weighted) {
	script.mix, script.total = mix, 0
	for _, w := range mix {
		script.total += w.weight
	}
}

// Next returns the client's next request. The sequence does not depend on the results of earlier
// requests.
func (script *Script) Next() Step {
	w := script.pickOperation()
	regions := script.r.Perm(len(script.shape.Regions))
	if script.onlyRegion != anyRegion {
		home := slices.Index(regions, script.onlyRegion%len(regions))
		regions[0], regions[home] = regions[home], regions[0]
	}
	script.n++
	s := Step{
		Operation: w.op, Class: w.class, Region: script.shape.Regions[regions[0]],
		Slot: script.r.IntN(slotsOf(w.class)), Pick: script.r.IntN(1 << 16),
		Text:  fmt.Sprintf("client %d step %d", script.client+1, script.n),
		Pause: time.Duration(script.r.Float64() * 2 * float64(script.pace)),
	}
	s.CrossAccount = w.allowsCrossAccount() && script.crossAccountEvery > 0 && s.Pick%script.crossAccountEvery == 0
	if script.firstKeys {
		s.Slot = 0
	}
	if w.class == MovingPrimary && (w.op == "DisableKey" || w.op == "EnableKey") { // spare the Decrypt probes' keys
		s.Slot = permanentKeys + s.Slot%(movingPrimaryKeys-permanentKeys)
	}
	if len(regions) > 1 {
		s.Other = script.shape.Regions[regions[1]]
	}
	if alias := script.r.IntN(aliases); w.alias {
		s.Alias = fmt.Sprintf("alias/chaos-%d", alias+1)
	}
	return s
}

func (script *Script) pickOperation() weighted {
	n := script.r.IntN(script.total)
	for _, w := range script.mix {
		n -= w.weight
		if n < 0 {
			return w
		}
	}
	return script.mix[0]
}

// slotsOf returns the number of keys in a class: per Region for single-Region keys, and otherwise
// cluster-wide.
func slotsOf(c Class) int {
	switch c {
	case SingleRegion:
		return singleRegionKeys
	case Deletable:
		return deletableKeys
	case MovingPrimary:
		return movingPrimaryKeys
	case Signing:
		return signingKeys
	case Imported:
		return importedKeys
	case macKeys, agreementKeys, kemKeys, expiringKeys:
		return 1
	}
	return churnKeys
}

// levels returns the consistency levels that are assigned to clients round-robin; "" is the
// default, which most applications use. The length is odd so that each level is used both through
// the gateway (even clients) and directly on a node (odd clients).
func levels() []string {
	return []string{"strong", "", "eventual", "", "session", "bounded=2000", ""}
}
