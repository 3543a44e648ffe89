package keyspec

import "strconv"

// maxMessage is the size limit, in bytes, of a raw message or a symmetric plaintext.
const maxMessage = 4096

// table holds all key specs and is read-only.
var table = build()

// All returns every spec, in the order of the service model.
func All() []Spec { return table }

func build() []Spec {
	return []Spec{
		rsa(2048), rsa(3072), rsa(4096),
		ecc("ECC_NIST_P256", "ECDSA_SHA_256", 32, true),
		ecc("ECC_NIST_P384", "ECDSA_SHA_384", 48, true),
		ecc("ECC_NIST_P521", "ECDSA_SHA_512", 64, true),
		ecc("ECC_SECG_P256K1", "ECDSA_SHA_256", 32, false),
		{
			Name:        SymmetricDefault,
			Class:       Symmetric,
			Usages:      []Usage{{EncryptDecrypt, []Algorithm{{Name: SymmetricDefault, MaxBytes: maxMessage}}}},
			Importable:  true,
			CustomStore: true,
			Rotates:     true,
			KeyBytes:    32,
		},
		hmac(224), hmac(256), hmac(384), hmac(512),
		sm2(),
		mldsa(44), mldsa(65), mldsa(87),
		ed25519(),
		mlkem(512), mlkem(768), mlkem(1024),
	}
}

func rsa(bits int) Spec {
	return asymmetric("RSA_"+strconv.Itoa(bits),
		Usage{EncryptDecrypt, []Algorithm{oaep("1", bits, 20), oaep("256", bits, 32)}},
		Usage{SignVerify, []Algorithm{
			// PKCS #1 v1.5 comes first because some clients pick the first listed algorithm.
			sign("RSASSA_PKCS1_V1_5_SHA_256", 32),
			sign("RSASSA_PKCS1_V1_5_SHA_384", 48),
			sign("RSASSA_PKCS1_V1_5_SHA_512", 64),
			sign("RSASSA_PSS_SHA_256", 32),
			sign("RSASSA_PSS_SHA_384", 48),
			sign("RSASSA_PSS_SHA_512", 64),
		}})
}

// oaep returns an RSA-OAEP algorithm with the plaintext limit of RFC 8017, section 7.1.1.
func oaep(hash string, bits, hashBytes int) Algorithm {
	return Algorithm{Name: "RSAES_OAEP_SHA_" + hash, MaxBytes: bits/8 - 2*hashBytes - 2}
}

func ecc(name, algorithm string, digest int, ecdh bool) Spec {
	s := asymmetric(name, Usage{SignVerify, []Algorithm{sign(algorithm, digest)}})
	if ecdh {
		s.Usages = append(s.Usages, agreement())
	}
	return s
}

func ed25519() Spec {
	return asymmetric("ECC_NIST_EDWARDS25519", Usage{SignVerify, []Algorithm{
		{Name: "ED25519_PH_SHA_512", MaxBytes: maxMessage, DigestBytes: 64, PreHashBytes: 64},
		{Name: "ED25519_SHA_512", MaxBytes: maxMessage},
	}})
}

// mldsa returns an ML-DSA spec. Its key material cannot be imported.
func mldsa(set int) Spec {
	shake := Algorithm{Name: "ML_DSA_SHAKE_256", MaxBytes: maxMessage, MuBytes: 64}
	s := asymmetric("ML_DSA_"+strconv.Itoa(set), Usage{SignVerify, []Algorithm{shake}})
	s.Importable = false
	return s
}

// mlkem returns an ML-KEM spec, which is neither importable nor available in the China Regions.
func mlkem(set int) Spec {
	s := asymmetric("ML_KEM_"+strconv.Itoa(set), Usage{Encapsulation, []Algorithm{{Name: "ML_KEM"}}})
	s.Importable, s.NotInPartition = false, "aws-cn"
	return s
}

func hmac(bits int) Spec {
	n := strconv.Itoa(bits)
	return Spec{
		Name:       "HMAC_" + n,
		Class:      HMAC,
		Usages:     []Usage{{MAC, []Algorithm{{Name: "HMAC_SHA_" + n, MaxBytes: maxMessage}}}},
		Importable: true,
		KeyBytes:   bits / 8,
	}
}

// sm2 returns the SM2 spec, which is available only in the China Regions.
func sm2() Spec {
	s := asymmetric("SM2",
		Usage{EncryptDecrypt, []Algorithm{{Name: "SM2PKE", MaxBytes: 1024}}},
		Usage{SignVerify, []Algorithm{sign("SM2DSA", 32)}},
		agreement())
	s.OnlyInPartition = "aws-cn"
	return s
}

func asymmetric(name string, usages ...Usage) Spec {
	return Spec{Name: name, Class: Asymmetric, Usages: usages, Importable: true}
}

func sign(name string, digest int) Algorithm {
	return Algorithm{Name: name, MaxBytes: maxMessage, DigestBytes: digest}
}

func agreement() Usage { return Usage{KeyAgreement, []Algorithm{{Name: "ECDH"}}} }
