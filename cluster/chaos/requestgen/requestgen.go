// Package requestgen generates random KMS requests for chaos tests, the product search and the tests of the checkers.
//
// A caller decides which operation comes next and for which [Key], as a [Step], and it sends the requests in its own
// way. A [Generator] chooses the parameters, reads the further pages of a list, and saves what later requests need
// from each response, such as ciphertexts and grant IDs. It covers every operation except those of custom key stores.
//
// The package starts no goroutine, reads no clock, and makes each choice from the step's seed, so simulations replay.
package requestgen

import (
	"context"
	"maps"
	"math/rand/v2"
	"strings"

	"github.com/meridian-kms/meridian/internal/jsonpath"
)

// A Request is one KMS request. Input encodes to its JSON body.
type Request struct {
	Account, Region, Operation string
	Input                      map[string]any
}

// A Response is the outcome of a request. The zero value means that no response arrived.
type Response struct {
	OK     bool
	Output any    // decoded JSON, if OK
	Code   string // of the API error, if there was one
	Err    error  // why the request failed; optional
}

// Text returns the string at a dotted path in the output, or "".
func (r Response) Text(path string) string {
	found, _ := jsonpath.At(r.Output, path)
	text, _ := found.(string)
	return text
}

// A Generator turns steps into requests. It is safe for concurrent use if Send is.
type Generator struct {
	Send func(context.Context, Request) Response
	// Accounts own the keys. A key's "other account" is the one that does not own it. Grants and key policies
	// allow and deny it a few operations.
	Accounts [2]string
	// Unusual adds rare parameters and mistakes, such as a key's ARN in the wrong Region or a made-up ciphertext.
	// Many requests then fail, which tests a checker's model but leaves fewer writes for a fault to lose.
	Unusual bool
	// ByARN is the probability that a request names its key or alias by ARN although it need not.
	ByARN float64
	// Unpaged leaves out the page size, so that a short list is one response.
	Unpaged bool
	// Steady leaves out the choices that make a step miss what an earlier one has set up. All steps use one tag key,
	// every grant is for the other account and is removed only once, and no policy mentions the other account.
	Steady bool
	// ChangeLists asks for short pages, and creates or deletes an item between two of them.
	ChangeLists bool
	// Canary begins every plaintext and all imported key material, so that a search finds their leaks. It has at most
	// 16 bytes, and all generators of a key need the same one.
	Canary []byte
}

// A Step specifies an operation and its main parameters. The generator chooses the rest.
type Step struct {
	// Operation is the name of a KMS operation. Encrypt and Decrypt also stand for their counterparts on other kinds
	// of key, such as Sign and Verify. If the key has not yet produced what the operation needs, such as a ciphertext
	// or a grant, the step produces that instead.
	Operation    string
	Region       string
	Other        string // the Region of a new replica or primary
	Alias        string // the alias to change, or to name the key by
	ByAlias      bool   // name the key by Alias, if the operation allows that
	CrossAccount bool   // the caller does not own the key
	Text         string // for descriptions, tag values and statement IDs; letters, digits and spaces
	Plaintext    []byte // for Encrypt
	To           *Key   // the destination of ReEncrypt; if nil, the key itself
	Pick         int    // selects a saved ciphertext, signature or grant; 0 is the latest
	Seed         uint64 // decides the generator's choices
	Variant      Variant
}

// A Variant asks for parameters that the generator's own choices rarely or never give.
type Variant int

// The variants, and the operations to which they apply.
const (
	DenyHandoff    Variant = iota + 1 // PutKeyPolicy: the policy denies UpdatePrimaryRegion
	LockOut                           // ReplicateKey: the replica's policy fails the lockout safety check
	NewMaterial                       // ImportKeyMaterial: material that the key has never had
	LatestMaterial                    // ImportKeyMaterial, DeleteImportedKeyMaterial: the material that was added last
	AnyMaterial                       // ImportKeyMaterial: any material that was added
	WithSettings                      // CreateKey, ReplicateKey: a description, tags and a policy
	OneKey                            // ListAliases: only the key's aliases
	NamedKey                          // Decrypt, ReEncrypt: the request names the ciphertext's key
	Mismatch                          // Decrypt, ReEncrypt, Verify, VerifyMac: another context or message
	DryRun                            // any operation that has this parameter
)

// maxPages limits the requests for one list, which is long in a cluster that has other keys.
const maxPages = 5

// listChanges holds the operations that add an item to a list, or remove one.
var listChanges = map[string][]string{
	"ListAliases":      {"CreateAlias", "DeleteAlias"},
	"ListGrants":       {"CreateGrant", "RevokeGrant"},
	"ListResourceTags": {"TagResource", "UntagResource"},
}

// Do sends the requests of a step for a key, and returns the last response. To create a key, use [Generator.Create].
func (g *Generator) Do(ctx context.Context, k *Key, s Step) Response {
	b := g.newBuilder(k, s)
	b.chooseOperation()
	b.nameKey()
	if b.Operation == "ImportKeyMaterial" {
		return b.importMaterial(ctx, b.chooseMaterial())
	}
	b.addParameters()
	if s.Variant == DryRun {
		b.Input["DryRun"] = true
	}
	var response Response
	for range maxPages {
		response = b.send(ctx)
		marker := response.Text("NextMarker")
		if marker == "" {
			break
		}
		b.Input = maps.Clone(b.Input) // Send may have kept it
		b.Input["Marker"] = marker
		if changes := listChanges[b.Operation]; g.ChangeLists && changes != nil {
			s.Operation = oneOf(b, changes...)
			s.Seed = b.random.Uint64()
			g.Do(ctx, k, s)
		}
	}
	return response
}

// Create creates a key in s.Region. It returns nil if CreateKey failed or its outcome is unknown. It then imports
// the key's material if the kind needs that, and replicates the key to those of replicas that are other Regions.
// These later requests are best effort, because faults may be active.
func (g *Generator) Create(ctx context.Context, spec Spec, s Step, replicas ...string) *Key {
	k := &Key{Spec: spec, primary: s.Region}
	s.Operation = "CreateKey"
	b := g.newBuilder(k, s)
	b.addCreation()
	k.ID = b.send(ctx).Text("KeyMetadata.KeyId")
	if k.ID == "" {
		return nil
	}
	if spec.Kind == Imported && !b.unusual(0.2) { // only a usable key can be replicated
		b.Operation = "ImportKeyMaterial"
		b.Input = object{"KeyId": k.ID}
		b.importMaterial(ctx, 0)
	}
	for _, region := range replicas {
		if spec.MultiRegion && region != s.Region && !b.unusual(0.3) {
			b.Input = object{"KeyId": k.ID, "ReplicaRegion": region}
			if b.prefersARN() {
				b.Input["KeyId"] = b.key.arnIn(s.Region)
			}
			g.Send(ctx, Request{spec.Account, s.Region, "ReplicateKey", b.Input})
		}
	}
	return k
}

type object = map[string]any

// A builder builds the request of one step.
type builder struct {
	Request
	g      *Generator
	key    *Key
	step   Step
	random *rand.Rand
}

func (g *Generator) newBuilder(k *Key, s Step) *builder {
	return &builder{
		Request: Request{Account: k.Account, Region: s.Region, Operation: s.Operation, Input: object{}},
		g:       g,
		key:     k,
		step:    s,
		random:  rand.New(rand.NewPCG(s.Seed, 0)),
	}
}

func (b *builder) chance(p float64) bool { return b.random.Float64() < p }

// unusual is like chance, but always false without [Generator.Unusual].
func (b *builder) unusual(p float64) bool { return b.g.Unusual && b.chance(p) }

// prefersARN decides [Generator.ByARN]. If that is zero, it leaves the step's other random choices as they are.
func (b *builder) prefersARN() bool { return b.g.ByARN > 0 && b.chance(b.g.ByARN) }

func oneOf[T any](b *builder, values ...T) T { return values[b.random.IntN(len(values))] }

// send sends the request, and updates what is known about the key.
func (b *builder) send(ctx context.Context) Response {
	response := b.g.Send(ctx, b.Request)
	if !response.OK {
		return response
	}
	b.key.observePrimary(b.Request, response)
	// Another key's ciphertext is a mistake in a request for this one.
	name, _ := b.Input["KeyId"].(string)
	isOfOtherKey := strings.Contains(name, "alias/") || b.step.To != nil
	if !isOfOtherKey || b.g.Unusual {
		b.key.saveOutputs(response)
	}
	if b.Operation == "CreateGrant" {
		b.key.noteGrant(response.Text("GrantId"), b.Region)
	}
	removesGrant := b.Operation == "RevokeGrant" || b.Operation == "RetireGrant"
	if removesGrant && (b.g.Steady || b.chance(0.75)) { // a few stay, so that some requests name a grant that is gone
		id, _ := b.Input["GrantId"].(string)
		b.key.forget("GrantId", id)
	}
	return response
}
