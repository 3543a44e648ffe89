// Package rootlock encrypts a node's root key under a secret that is not stored on the node: a
// passphrase, a key in AWS KMS or another Meridian cluster, or a PKCS#11 token.
//
// A lock is the key that wraps root keys. [New] creates one from a provider specification. Its
// note, a JSON description without secrets, is stored next to each root key so that [Open] can
// recover the lock:
//
//	lock, err := rootlock.New(ctx, "kms:arn:aws:kms:us-east-1:111122223333:key/…", rootlock.SecretsFromEnv())
//	…
//	lock, err := rootlock.Open(ctx, note, rootlock.SecretsFromEnv())
//
// An open lock no longer needs its provider. A node that cannot open its lock is sealed and waits
// for secrets in Await. No goroutine outlives a call.
package rootlock
