// Package hsm simulates CloudHSM clusters: their HSMs, the kmsuser account and the keys that they
// store.
//
// All state is in one directory, which any number of processes may use concurrently:
//
//	cluster-ID.json   one cluster: its HSMs and their health, trust anchor and kmsuser
//	token/            the keys of all clusters, and officer.pin, which decrypts them
//
// [Create] and [Change] are the HSM operator's interface. [Client] is the KMS side: it logs in as
// kmsuser and implements keymanager.Manager.
//
// By default, keys are stored in encrypted files. With the softhsm build tag, they are stored in
// SoftHSM 2, accessed through PKCS#11, and never leave the token. A cluster keeps the token type
// that it was created with.
//
// The package starts no goroutines.
package hsm
