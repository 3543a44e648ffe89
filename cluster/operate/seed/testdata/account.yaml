# An account of 31 keys in two Regions, as `meridian seed from` wrote it.
keys:
  - keyId: 0bd77dc9-3ba6-4edd-815e-492c989500a5
    region: us-east-1
    accountId: "000000000000"
    description: key 5
    aliases: [alias/app-4]
    tags:
      team: orders
  - keyId: 0f2c3979-26f4-46e8-b883-b03dfcd68be3
    region: us-east-1
    accountId: "000000000000"
    description: key 30
    aliases: [alias/policy]
    tags:
      team: bills
    policy: |-
      {
        "Version" : "2012-10-17",
        "Statement" : [ {
          "Sid" : "owner",
          "Effect" : "Allow",
          "Principal" : {
            "AWS" : "arn:aws:iam::000000000000:root"
          },
          "Action" : "kms:*",
          "Resource" : "*"
        }, {
          "Sid" : "reader",
          "Effect" : "Allow",
          "Principal" : {
            "AWS" : "arn:aws:iam::000000000000:role/reader"
          },
          "Action" : [ "kms:Decrypt" ],
          "Resource" : "*"
        } ]
      }
  - keyId: 1991c2cf-d9da-40dd-965a-33b3a8c893a5
    region: us-east-1
    accountId: "000000000000"
    keySpec: ECC_NIST_P384
    keyUsage: KEY_AGREEMENT
    description: key 20
    aliases: [alias/ecc-nist-p384-key_]
    tags:
      team: bills
  - keyId: 200c0135-fe44-4137-b6bf-f653f968ebce
    region: us-east-1
    accountId: "000000000000"
    keySpec: ECC_NIST_EDWARDS25519
    keyUsage: SIGN_VERIFY
    description: key 23
    aliases: [alias/ecc-nist-edwards25519-sign]
    tags:
      team: orders
  - keyId: 296e9257-8e45-47cd-bf99-b87157f9b9b6
    region: us-east-1
    accountId: "000000000000"
    description: key 28
    aliases: [alias/rotates]
    tags:
      team: bills
    rotationPeriodInDays: 180
  - keyId: 2a795557-7fd6-4f71-89bf-669ce9962026
    region: us-east-1
    accountId: "000000000000"
    keySpec: ECC_SECG_P256K1
    keyUsage: SIGN_VERIFY
    description: key 19
    aliases: [alias/ecc-secg-p256k1-sign]
    tags:
      team: orders
  - keyId: 57addb2b-a724-4115-a875-683aeed70511
    region: us-east-1
    accountId: "000000000000"
    keySpec: RSA_2048
    keyUsage: SIGN_VERIFY
    description: key 16
    aliases: [alias/rsa-2048-sign]
    tags:
      team: bills
  - keyId: 62f8dc61-341c-44cd-a100-b1fd25fee6c4
    region: us-east-1
    accountId: "000000000000"
    description: key 7
    aliases: [alias/app-6]
    tags:
      team: orders
  - keyId: 659aa432-ff2c-4b1e-8429-c85022a8861d
    region: us-east-1
    accountId: "000000000000"
    description: key 6
    aliases: [alias/app-5]
    tags:
      team: bills
  - keyId: 82c70cb2-82a6-4ae0-91fd-293b9d6fb59d
    region: us-east-1
    accountId: "000000000000"
    description: key 29
    aliases: [alias/granted]
    tags:
      team: orders
    grants:
      - name: app
        granteePrincipal: arn:aws:iam::000000000000:role/app
        operations: [Decrypt, Encrypt]
        encryptionContextSubset:
          team: orders
  - keyId: 920430fa-4d3a-401a-8af2-c19baeec8a5d
    region: us-east-1
    accountId: "000000000000"
    description: key 1
    aliases: [alias/app-0]
    tags:
      team: orders
  - keyId: 93c2b437-ab04-4550-aacf-a480450e7975
    region: us-east-1
    accountId: "000000000000"
    keySpec: HMAC_512
    keyUsage: GENERATE_VERIFY_MAC
    description: key 22
    aliases: [alias/hmac-512-gene]
    tags:
      team: bills
  - keyId: 966268f4-c308-4bcc-be43-619aeb9f046c
    region: us-east-1
    accountId: "000000000000"
    description: key 27
    disabled: true
    aliases: [alias/off]
    tags:
      team: orders
  - keyId: a4f4d60b-4ccf-41bf-8ec2-f403756b76b0
    region: us-east-1
    accountId: "000000000000"
    keySpec: ECC_NIST_P256
    keyUsage: SIGN_VERIFY
    description: key 18
    aliases: [alias/ecc-nist-p256-sign]
    tags:
      team: bills
  - keyId: a69d1c6a-7c36-4b11-8d9e-5896390b30ed
    region: us-east-1
    accountId: "000000000000"
    description: key 2
    aliases: [alias/app-1]
    tags:
      team: bills
  - keyId: b015d874-6c1a-4795-86bd-ab4296ae1f81
    region: us-east-1
    accountId: "000000000000"
    keySpec: RSA_2048
    keyUsage: ENCRYPT_DECRYPT
    description: key 17
    aliases: [alias/rsa-2048-encr]
    tags:
      team: orders
  - keyId: bf4dc3b6-076d-4693-ab27-32473e9cc611
    region: us-east-1
    accountId: "000000000000"
    keySpec: HMAC_256
    keyUsage: GENERATE_VERIFY_MAC
    description: key 21
    aliases: [alias/hmac-256-gene]
    tags:
      team: orders
  - keyId: cf841ba5-05b7-452c-9121-7c941b0d627c
    region: us-east-1
    accountId: "000000000000"
    description: key 4
    aliases: [alias/app-3]
    tags:
      team: bills
  - keyId: d332982e-fe31-49bd-adba-bbe037c77973
    region: us-east-1
    accountId: "000000000000"
    description: key 9
    aliases: [alias/app-8]
    tags:
      team: orders
  - keyId: e48aa9af-64af-4d3d-876e-8a34afa69019
    region: us-east-1
    accountId: "000000000000"
    description: key 3
    aliases: [alias/app-2]
    tags:
      team: orders
  - keyId: e9b67756-29cf-4cc5-aa92-e51d98e8cf41
    region: us-east-1
    accountId: "000000000000"
    description: key 10
    aliases: [alias/app-9]
    tags:
      team: bills
  - keyId: ed085a3c-93cf-4359-a34a-0ce6350e431a
    region: us-east-1
    accountId: "000000000000"
    description: key 8
    aliases: [alias/app-7]
    tags:
      team: bills
  - keyId: mrk-0d49074e83a74781a5335158418e9794
    region: us-east-1
    accountId: "000000000000"
    description: key 25
    aliases: [alias/global-1]
    tags:
      team: orders
    replicas:
      - region: eu-west-1
        description: replica
        aliases: [alias/global-1]
        tags:
          where: west
  - keyId: mrk-2ef50efeff6843dbaed214a272b2e72b
    region: us-east-1
    accountId: "000000000000"
    description: key 24
    aliases: [alias/global-0]
    tags:
      team: bills
    replicas:
      - region: eu-west-1
        description: replica
        aliases: [alias/global-0]
        tags:
          where: west
  - keyId: mrk-4241e4dd0e6244449f2a8dac70409ca0
    region: us-east-1
    accountId: "000000000000"
    description: key 26
    aliases: [alias/global-2]
    tags:
      team: bills
    replicas:
      - region: eu-west-1
        description: replica
        disabled: true
        aliases: [alias/global-2]
        tags:
          where: west
  - keyId: 3b9ae4a0-4d97-407d-8d6d-590a459a5d28
    region: eu-west-1
    accountId: "000000000000"
    description: key 11
    aliases: [alias/app-0]
    tags:
      team: orders
  - keyId: 3df46da5-fbef-40db-b030-efa982e7d696
    region: eu-west-1
    accountId: "000000000000"
    description: key 13
    aliases: [alias/app-2]
    tags:
      team: orders
  - keyId: 58d3a3c2-53cc-48e2-8a54-0ad3f4664a5f
    region: eu-west-1
    accountId: "000000000000"
    description: key 12
    aliases: [alias/app-1]
    tags:
      team: bills
  - keyId: 753b809f-c5c6-40f7-b45e-f53d030799da
    region: eu-west-1
    accountId: "000000000000"
    origin: EXTERNAL
    description: key 32
    aliases: [alias/empty]
    tags:
      team: bills
  - keyId: 787ff5d4-b6cb-44a8-8612-8dc7c213f028
    region: eu-west-1
    accountId: "000000000000"
    description: key 14
    aliases: [alias/app-3]
    tags:
      team: bills
  - keyId: ef8e8178-bbb8-4a6a-aa61-659ad542fcc1
    region: eu-west-1
    accountId: "000000000000"
    description: key 15
    aliases: [alias/app-4]
    tags:
      team: orders
