package requestgen

import (
	"slices"
	"sync"
)

// A Kind is a kind of KMS key.
type Kind int

// The kinds of key.
const (
	Symmetric Kind = iota
	Imported       // symmetric, with imported material
	Signing
	MAC
	Agreement
	KEM
)

// kinds holds the parameters of CreateKey for each kind, and its counterparts of Encrypt and Decrypt.
var kinds = [...]struct {
	parameters       object
	encrypt, decrypt string
}{
	Symmetric: {nil, "Encrypt", "Decrypt"},
	Imported:  {object{"Origin": "EXTERNAL"}, "Encrypt", "Decrypt"},
	Signing:   {object{"KeySpec": "ECC_NIST_P256", "KeyUsage": "SIGN_VERIFY"}, "Sign", "Verify"},
	MAC:       {object{"KeySpec": "HMAC_256", "KeyUsage": "GENERATE_VERIFY_MAC"}, "GenerateMac", "VerifyMac"},
	Agreement: {object{"KeySpec": "ECC_NIST_P256", "KeyUsage": "KEY_AGREEMENT"}, "GetPublicKey", "DeriveSharedSecret"},
	KEM:       {object{"KeySpec": "ML_KEM_768", "KeyUsage": "ENCAPSULATE_DECAPSULATE"}, "Encapsulate", "Decapsulate"},
}

// A Spec describes a key to create.
type Spec struct {
	Account     string
	Kind        Kind
	MultiRegion bool
}

// A Key is what clients have learned about a KMS key. They may share it.
type Key struct {
	Spec
	ID string

	mu       sync.Mutex
	primary  string
	added    []string            // the IDs of the materials that NewMaterial has imported, whose numbers count from 1
	saved    map[string][]string // values from responses, oldest first, by the request field that takes them
	wrapping map[string]Response // of GetParametersForImport, by Region
	granted  map[string]string   // the Region of each grant, by its ID
}

// Primary returns the key's last known primary Region.
func (k *Key) Primary() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.primary
}

// observePrimary updates the primary Region after a successful request.
func (k *Key) observePrimary(r Request, response Response) {
	primary, _ := r.Input["PrimaryRegion"].(string)
	if response.Text("KeyMetadata.KeyId") == k.ID { // an alias may name another key
		primary = response.Text("KeyMetadata.MultiRegionConfiguration.PrimaryKey.Region")
	}
	if primary == "" {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.primary = primary
}

// maxSaved limits the saved values of one field.
const maxSaved = 16

// savedFields lists the response fields that later requests use.
var savedFields = []string{
	"CiphertextBlob", "PrivateKeyCiphertextBlob", "Signature", "Mac", "SharedSecretCiphertextBlob", "PublicKey",
	"GrantId", "GrantToken", "KeyMaterialId",
}

func (k *Key) saveOutputs(response Response) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.saved == nil {
		k.saved = map[string][]string{}
	}
	for _, field := range savedFields {
		value := response.Text(field)
		if value == "" {
			continue
		}
		if field == "PrivateKeyCiphertextBlob" {
			field = "CiphertextBlob"
		}
		values := append(k.saved[field], value)
		k.saved[field] = values[max(0, len(values)-maxSaved):]
	}
}

// value returns a saved value of a field, counting back from the latest, or "" if there is none.
func (k *Key) value(field string, pick int) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return fromLatest(k.saved[field], pick)
}

func fromLatest(values []string, pick int) string {
	if len(values) == 0 {
		return ""
	}
	return values[len(values)-1-pick%len(values)]
}

// noteGrant notes the Region in which a grant was created.
func (k *Key) noteGrant(id, region string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.granted == nil {
		k.granted = map[string]string{}
	}
	k.granted[id] = region
}

// grantIn is like value for the saved IDs of one Region's grants.
func (k *Key) grantIn(region string, pick int) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	isForeign := func(id string) bool { return k.granted[id] != region }
	return fromLatest(slices.DeleteFunc(slices.Clone(k.saved["GrantId"]), isForeign), pick)
}

func (k *Key) forget(field, value string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if i := slices.Index(k.saved[field], value); i >= 0 {
		k.saved[field] = slices.Delete(k.saved[field], i, i+1)
	}
}

// Ciphertexts returns the number of saved values that a step with the operation Decrypt can pick.
func (k *Key) Ciphertexts() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.saved[prerequisites[kinds[k.Kind].decrypt].field])
}

func (k *Key) importParameters(region string) Response {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.wrapping[region]
}

func (k *Key) setImportParameters(region string, r Response) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.wrapping == nil {
		k.wrapping = map[string]Response{}
	}
	k.wrapping[region] = r
}

// latestMaterial returns the number and ID of the material that NewMaterial imported last, or zero values.
func (k *Key) latestMaterial() (number int, id string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.added) == 0 {
		return 0, ""
	}
	return len(k.added), k.added[len(k.added)-1]
}

// addMaterial notes that the material with the given number was imported, unless another client was first.
func (k *Key) addMaterial(number int, id string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if number > len(k.added) {
		k.added = append(k.added, id)
	}
}
