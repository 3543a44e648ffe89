// Package seed reads seed files: keys that a cluster gets at its start, with given ids, material, aliases, policies, tags and replicas.
//
// There are two forms of YAML. The first member tells them apart. This is Meridian's own:
//
//	keys:
//	  - keyId: mrk-1234abcd12ab34cd56ef1234567890ab   # mrk-: a multi-Region key
//	    region: us-east-1                             # default: the cluster's first
//	    accountId: "000000000000"                     # the default
//	    description: orders
//	    keySpec: SYMMETRIC_DEFAULT                    # keySpec, keyUsage, origin as in CreateKey
//	    material: 5cdaead27fe7da2de47945d73cd6d79e36494e73802f3cd3869f1d2cb0b5d7a9   # hex; default: new
//	    tags: {team: orders}
//	    policy: {Version: "2012-10-17", Statement: []}   # or JSON text
//	    rotationPeriodInDays: 365
//	    aliases: [alias/orders]
//	    disabled: true
//	    pendingImport: false                          # origin EXTERNAL only: no material in this Region
//	    grants:
//	      - granteePrincipal: arn:aws:iam::000000000000:role/app   # and the other members of CreateGrant
//	        operations: [Encrypt, Decrypt]
//	        encryptionContextSubset: {team: orders}
//	    replicas:
//	      - region: eu-west-1
//	        aliases: [alias/orders]
//	  - keyId: 0987dcba-09fe-87dc-65ba-ab0987654321
//	    keyUsage: SIGN_VERIFY
//	    privateKeyPem: |                              # PKCS #8, SEC 1 or PKCS #1; tells the spec of RSA and ECC keys
//	      -----BEGIN PRIVATE KEY-----
//
// The other is local-kms's, with Keys and Aliases. Of several BackingKeys the last one is used. NextKeyRotation turns rotation on, but
// its date is ignored; File.Notes says so.
//
// [Parse] reports the errors in a file with their line numbers, and rejects the whole file if there is
// one. [File.Place] checks the file against a cluster's Regions, and [File.Plant] creates the keys
// that the cluster does not know. [From] generates a seed file from the keys of an account. The
// package starts no goroutine.
package seed
