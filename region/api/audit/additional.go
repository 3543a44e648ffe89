package audit

import (
	"encoding/base64"
	"encoding/hex"
	"strconv"

	"github.com/meridian-kms/meridian/internal/truncate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// additionalOf returns CloudTrail's additionalEventData for a request as JSON, or nil if it has none. That
// identifies the key material, grant, custom key store and attested recipient that the request used. The result
// is valid until the next call, which reuses its buffer.
func (r *recorder) additionalOf(c *Call) []byte {
	if denied(c.Err) { // after AccessDeniedException, the caller may not learn anything about the key
		return nil
	}
	used := &c.Call.Used     // what the operation reported that it acted on
	o := object{r.added[:0]} // appends JSON; its method text omits an empty value
	o.beginUnnamed()
	// If the operation reported no key material, materialOf falls back to the named field of the response.
	switch {
	case c.Operation.Name == "ReEncrypt":
		o.text("sourceKeyMaterialId", materialOf(c, used.Source, "SourceKeyMaterialId"))
		o.text("destinationKeyMaterialId", materialOf(c, used.Key, "DestinationKeyMaterialId"))
	case c.Operation.Name == "RetireGrant":
		o.text("grantId", truncate.Bytes(orElse(used.GrantID, textIn(c.Input, "GrantId")), maxMessage, ""))
	case !c.Operation.Mutating():
		o.text("keyMaterialId", materialOf(c, used.Key, "KeyMaterialId"))
	}
	if used.Store != nil {
		o.store(c.Operation.Name, used.Store)
	}
	if used.Recipient != nil {
		o.recipient(used.Recipient)
	}
	o.end()
	r.added = o.b
	return nonEmpty(o.b)
}

// nonEmpty returns the JSON object b, or nil if it has no fields.
func nonEmpty(b []byte) []byte {
	if len(b) <= len("{}") {
		return nil
	}
	return b
}

// materialOf returns the ID of the key material that served a successful request. If the operation
// reported none, it returns the named field of the response.
func materialOf(c *Call, key kmsapi.UsedKey, member string) string {
	if c.Err != nil || key.MaterialID == [32]byte{} {
		return textIn(c.Output, member)
	}
	return hex.EncodeToString(key.MaterialID[:])
}

// store writes the fields that describe a custom key store in the record of the named event.
// CloudTrail nests the backing keys of a CloudHSM key store as JSON in a string.
func (o *object) store(event string, s *kmsapi.UsedStore) {
	inHSM := s.Cluster != ""
	backingKey := `{"backingKeyId":` + string(appendText(nil, s.BackingKey)) + `}`
	switch event {
	case "ConnectCustomKeyStore", "DisconnectCustomKeyStore", "UpdateCustomKeyStore", "DeleteCustomKeyStore":
		o.text("customKeyStoreName", s.Name)
		o.text("clusterId", s.Cluster)
	case "CreateKey":
		if inHSM {
			o.text("backingKey", backingKey)
		}
	case "ScheduleKeyDeletion", "DeleteKey":
		o.text("customKeyStoreId", s.ID)
		if inHSM {
			o.text("clusterId", s.Cluster)
			o.text("backingKeys", "["+backingKey+"]")
		}
	default: // a cryptographic operation
		o.text("customKeyStoreId", s.ID)
		if inHSM {
			o.text("backingKeyId", s.BackingKey)
		} else {
			o.text("xksKeyId", s.BackingKey)
		}
	}
}

// recipient writes the measurements of an attestation document that CloudTrail shows.
func (o *object) recipient(r *kmsapi.UsedRecipient) {
	o.begin("recipient")
	o.text("attestationDocumentModuleId", truncate.Bytes(r.ModuleID, maxMessage, ""))
	prefix, indexes := "attestationDocumentEnclavePCR", []uint64{1, 2, 3, 4, 8, 17}
	if r.NitroTPM {
		prefix, indexes = "attestationDocumentNitroTPMPCR", []uint64{4, 7, 8, 9, 16, 23}
	} else {
		o.text("attestationDocumentEnclaveImageDigest", base64.StdEncoding.EncodeToString(r.PCRs[0]))
	}
	for _, i := range indexes {
		o.text(prefix+strconv.FormatUint(i, 10), base64.StdEncoding.EncodeToString(r.PCRs[i]))
	}
	o.end()
}
