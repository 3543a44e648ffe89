package region

import (
	"crypto/rsa"
	"errors"
	"io"

	"github.com/meridian-kms/meridian/keyengine/attestation"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// recipient is an attested enclave to which response secrets are encrypted. With a nil *recipient,
// they are returned in plaintext.
type recipient struct{ key *rsa.PublicKey }

// recipient verifies a request's attestation document, and returns nil if the request has no
// Recipient. Certificates are checked against the wall clock, because Region time may have been
// advanced.
func (cr *cryptographer) recipient(call *kmsapi.Call, in *kmsapi.RecipientInfo) (*recipient, error) {
	switch {
	case in == nil:
		return nil, nil
	case cr.Attestation.Len() == 0:
		return nil, kmsapi.Errorf(kmsapi.UnsupportedOperationException,
			"Recipient is not supported: this cluster has no trusted attestation roots. "+
				"Start it with --attestation-roots.")
	case in.KeyEncryptionAlgorithm == nil:
		return nil, kmsapi.Errorf(kmsapi.ValidationException, "Recipient.KeyEncryptionAlgorithm is required.")
	case len(in.AttestationDocument) == 0:
		return nil, kmsapi.Errorf(kmsapi.ValidationException, "Recipient.AttestationDocument is required.")
	}
	d, err := attestation.Parse(in.AttestationDocument)
	if err != nil {
		return nil, badDocument(err)
	}
	if err := d.Verify(cr.Attestation, cr.Wall()); err != nil {
		return nil, badDocument(err)
	}
	key, err := d.Recipient()
	if err != nil {
		return nil, badDocument(err)
	}
	call.Used.Recipient = &kmsapi.UsedRecipient{ModuleID: d.ModuleID, NitroTPM: d.NitroTPM, PCRs: d.PCRs}
	return &recipient{key: key}, nil
}

func badDocument(err error) error {
	return kmsapi.Errorf(kmsapi.ValidationException, "Recipient.AttestationDocument is not valid: %v.", err)
}

// deliver encrypts plaintext to the recipient and zeroes the original. If to is nil, it returns
// plaintext unchanged.
func (to *recipient) deliver(random io.Reader, plaintext []byte) (plain, sealed []byte, err error) {
	if to == nil {
		return plaintext, nil, nil
	}
	defer clear(plaintext)
	sealed, err = attestation.Seal(random, to.key, plaintext)
	if errors.Is(err, attestation.ErrNoKey) {
		err = badDocument(err)
	}
	return nil, sealed, err
}

// resultOrError returns out, or nil if err is set.
func resultOrError[T any](out *T, err error) (*T, error) {
	if err != nil {
		return nil, err
	}
	return out, nil
}
