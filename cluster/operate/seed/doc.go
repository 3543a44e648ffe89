// Package seed reads, applies and generates seed files. A seed file lists the keys that a cluster
// creates at startup, with fixed IDs, key material, aliases, policies, tags and replicas.
//
// Two YAML formats are supported, distinguished by their top-level fields. The native format is:
//
//	keys:
//	  - keyId: mrk-1234abcd12ab34cd56ef1234567890ab   # "mrk-" marks a multi-Region key
//	    region: us-east-1                             # default: the cluster's first Region
//	    accountId: "000000000000"                     # the default
//	    description: orders
//	    keySpec: SYMMETRIC_DEFAULT                    # keySpec, keyUsage, origin as in CreateKey
//	    material: 5cdaead27fe7da2de47945d73cd6d79e36494e73802f3cd3869f1d2cb0b5d7a9   # hex; default: random
//	    tags: {team: orders}
//	    policy: {Version: "2012-10-17", Statement: []}   # or JSON text
//	    rotationPeriodInDays: 365
//	    aliases: [alias/orders]
//	    disabled: true
//	    pendingImport: false                          # origin EXTERNAL only: no material in this Region
//	    pendingDeletion: false
//	    grants:
//	      - granteePrincipal: arn:aws:iam::000000000000:role/app   # and the other fields of CreateGrant
//	        operations: [Encrypt, Decrypt]
//	        encryptionContextSubset: {team: orders}
//	    replicas:
//	      - region: eu-west-1
//	        aliases: [alias/orders]
//	  - keyId: 0987dcba-09fe-87dc-65ba-ab0987654321
//	    keyUsage: SIGN_VERIFY
//	    privateKeyPem: |                              # PKCS #8, SEC 1 or PKCS #1; implies keySpec for RSA and ECC
//	      -----BEGIN PRIVATE KEY-----
//
// The second format is that of the local-kms emulator, with the fields Keys and Aliases. An AES key
// is rotated through its BackingKeys. NextKeyRotation enables rotation, but its date is ignored.
// As in local-kms, unknown fields, repeated keys and aliases, and aliases without a key are skipped.
// File.Notes warns about all of these.
//
// [Parse] reports the errors in a file with their line numbers, and rejects the whole file if there
// is one. [File.AssignRegions] checks the file against a cluster's Regions, and [File.Seed]
// creates the missing keys, unless the entry of an existing one was edited.
// [From] generates a seed file from the keys of an account. The package
// starts no goroutine.
package seed
