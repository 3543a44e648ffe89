package cause

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/cloudtrail"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// This file explains why a ciphertext or a signature was rejected.

const passBlob = "Pass the exact bytes of the CiphertextBlob that Encrypt or GenerateDataKey returned."

// sourceField returns the request's name for a field that describes its ciphertext, such as EncryptionContext.
func (f *failure) sourceField(name string) string {
	if f.Operation == "ReEncrypt" {
		return "Source" + name
	}
	return name
}

func (f *failure) invalidCiphertext(ctx context.Context) Explanation {
	if f.Operation == "ImportKeyMaterial" {
		return because("The key material was wrapped with another public key than the import token's, or with " +
			"another algorithm than its WrappingAlgorithm, or it has the wrong size or format.").then(importAgain)
	}
	_, s := f.usedKey(ctx)
	algorithm := cmp.Or(f.parameter("encryptionAlgorithm", "sourceEncryptionAlgorithm"), keyspec.SymmetricDefault)
	blob := f.Ciphertext
	switch {
	case f.Operation == "Decapsulate": // ML-KEM turns any other ciphertext into a wrong secret, without an error
		return because("The ciphertext's length does not fit the key's KeySpec. It was truncated, is still encoded, " +
			"or was made with a key of another KeySpec.").
			then("Pass the exact bytes of the SharedSecretCiphertextBlob that Encapsulate returned for this key.")
	case algorithm != keyspec.SymmetricDefault:
		return because("An asymmetric ciphertext names neither its key nor its algorithm. This one was made with " +
			"another key or algorithm than the request names, or it was altered or is still encoded.").
			then("Pass the ciphertext's exact bytes, with the key and the algorithm that made it.")
	case blob == nil:
		return because("The encryption context differs from the one at encryption, or the ciphertext was altered, " +
			"is still encoded or is not Meridian's. The gateway's request log, which tells more, lacks this request.").
			then(passBlob + " Send the same context.")
	case blob.Form == rules.BlobValid:
		return f.wrongContext(ctx, s)
	}

	// The audit record of ReEncrypt may list only the destination key.
	namesSource := f.parameter("keyId", "sourceKeyId") != ""
	if namesSource && s != nil && s.Shared.Spec != keyspec.SymmetricDefault && blob.Form == rules.BlobForeign {
		return because("Key %s has the KeySpec %s, but the request used the algorithm SYMMETRIC_DEFAULT.",
			s.KeyID, s.Shared.Spec).then(setAlgorithm, f.sourceField("EncryptionAlgorithm"))
	}
	return f.malformedBlob(blob)
}

func (f *failure) malformedBlob(blob *rules.Blob) Explanation {
	switch blob.Form {
	case rules.BlobBase64:
		return because("The ciphertext is encoded twice: it is the base64 text of a Meridian ciphertext.").
			then("Decode it from base64 first, because the SDK encodes it itself. With the AWS CLI, use fileb:// for " +
				"a binary file.")
	case rules.BlobHex:
		return because("The ciphertext is encoded twice: it is the hexadecimal text of a Meridian ciphertext.").
			then("Decode it to bytes first.")
	case rules.BlobPrinted:
		return because("The ciphertext is the printed form of a Python bytes value, b'...', not its bytes.").
			then("Store it with base64.b64encode instead of str, and decode it before the request.")
	case rules.BlobDamaged:
		return because("The ciphertext starts like Meridian's, but its %d bytes are too few or its header is damaged. "+
			"It was truncated, or converted to text.", blob.Size).
			then(passBlob + " Store them as binary data or base64.")
	case rules.BlobEmbedded:
		return because("Other bytes precede the Meridian ciphertext, as in an envelope or a message of the " +
			"AWS Encryption SDK.").
			then("Decrypt it with the library that made it, or pass only the encrypted data key.")
	}
	return because("The ciphertext (%d bytes) is not one of Meridian's symmetric keys. It comes from AWS, another "+
		"emulator or an asymmetric key, or is other data, such as a data key's Plaintext.", blob.Size).
		then(passBlob+" Encrypt foreign data again with Meridian. For an asymmetric key, set %s and %s.",
			f.sourceField("KeyId"), f.sourceField("EncryptionAlgorithm"))
}

// wrongContext explains a well-formed ciphertext that failed authentication. s is its key's state, or nil.
func (f *failure) wrongContext(ctx context.Context, s *adminapi.KeyState) Explanation {
	key := f.Ciphertext.Key
	sent := contextOf(f.record, "encryptionContext", "sourceEncryptionContext")
	e := because("The ciphertext names the key %s, but does not decrypt with %s. Either it was encrypted with "+
		"another context, or its bytes were altered or truncated: the two look the same.", key.KeyID, sent)

	material := hex.EncodeToString(key.Material[:])
	isNamed := func(m adminapi.Material) bool { return m.ID == material }
	if s != nil && len(s.Shared.Materials) > 0 && !slices.ContainsFunc(s.Shared.Materials, isNamed) {
		e = e.and("It also names key material that the key did not list in " + f.Region +
			", as when it was converted to text, or the key was created again with the same ID.")
	}
	return e.and(f.earlierContexts(ctx, key.KeyID)).
		then("Send the same %s as at encryption, with all pairs and in the same case. "+
			"If it is the same, check how the ciphertext was stored.", f.sourceField("EncryptionContext"))
}

// encryptions lists the operations that return a symmetric ciphertext. It is read-only.
var encryptions = []string{
	"Encrypt", "ReEncrypt", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext",
	"GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext",
}

// resultIsOf reports whether a request made its result with a key. ReEncrypt lists its destination last.
func resultIsOf(r *cloudtrail.Record, keyID string) bool {
	return len(r.Resources) > 0 && strings.HasSuffix(r.Resources[len(r.Resources)-1].ARN, ":key/"+keyID)
}

// earlierContexts returns a sentence with the latest distinct contexts of a key's encryptions, or "".
func (f *failure) earlierContexts(ctx context.Context, keyID string) string {
	const limit = 3
	var contexts []string
	for _, r := range f.earlier(ctx, ":key/"+keyID+`"`, encryptions...) {
		text := contextOf(r, "encryptionContext", "destinationEncryptionContext")
		if !resultIsOf(r, keyID) || slices.Contains(contexts, text) {
			continue
		}
		if len(contexts) == limit {
			contexts = append(contexts, "and others")
			break
		}
		contexts = append(contexts, text)
	}
	if len(contexts) == 0 {
		return ""
	}
	return "The key's latest encryptions had " + strings.Join(contexts, "; ") + "."
}

// contextOf describes the first of the named encryption contexts that a request has.
func contextOf(r *cloudtrail.Record, names ...string) string {
	for _, name := range names {
		if pairs, _ := r.Parameters()[name].(map[string]any); len(pairs) > 0 {
			var text strings.Builder
			out := json.NewEncoder(&text)
			out.SetEscapeHTML(false)
			_ = out.Encode(pairs) // they were decoded from JSON
			return fmt.Sprintf("the encryption context %.500s", strings.TrimSpace(text.String()))
		}
	}
	return "no encryption context"
}

func (f *failure) incorrectKey(ctx context.Context) Explanation {
	text := f.parameter("keyId", "sourceKeyId")
	if f.Ciphertext == nil || f.Ciphertext.Form != rules.BlobValid {
		return because("The ciphertext is not of %s, or that is the ARN of another Region.", text).
			then("Pass the ID of the key that encrypted it, or its ARN in %s.", f.Region)
	}
	key := f.Ciphertext.Key
	local := arn.Key{Partition: arn.PartitionOf(f.Region), Region: f.Region, Account: key.Account, ID: key.KeyID}

	name, _ := arn.Parse(text)
	e := because("The ciphertext was encrypted with the key %s, but the request names %s.", key.KeyID, text)
	switch {
	case name.ID == key.KeyID && name.Region != f.Region:
		e = because("The ARN names the ciphertext's key in %s, but the request was sent to %s. "+
			"The primary and each replica accept only their own ARN.", name.Region, f.Region)
	case name.Form.IsAlias():
		e = e.and("That alias pointed to another key." + f.aliasUpdate(ctx, name.ID))
	}
	return e.then("Pass %s, or no key: a symmetric ciphertext names its own.", local)
}

// aliasUpdate returns a space and a sentence about an alias's latest UpdateAlias, or "".
func (f *failure) aliasUpdate(ctx context.Context, alias string) string {
	for _, r := range f.earlier(ctx, alias, "UpdateAlias") {
		isLocal := r.AWSRegion == f.Region && r.UserIdentity.AccountID == f.record.UserIdentity.AccountID
		if isLocal && r.Parameters()["aliasName"] == alias {
			return " It was changed by " + cite(r) + "."
		}
	}
	return ""
}

func (f *failure) invalidSignature(ctx context.Context) Explanation {
	e := because("The signature was made for another message, or with another key, SigningAlgorithm or MessageType, "+
		"or it was altered or is still encoded. The request had %s.", signing(f.record))
	if _, s := f.usedKey(ctx); s != nil {
		if signs := f.earlier(ctx, ":key/"+s.KeyID+`"`, "Sign"); len(signs) > 0 {
			e = e.and("The key's latest Sign had " + signing(signs[0]) + ".")
		}
	}
	return e.then("Pass the exact bytes of the message and the signature, with the parameters of Sign.")
}

func signing(r *cloudtrail.Record) string {
	algorithm, _ := r.Parameters()["signingAlgorithm"].(string)
	messageType, _ := r.Parameters()["messageType"].(string)
	return algorithm + " and " + cmp.Or(messageType, "RAW")
}
