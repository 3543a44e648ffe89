# Stands in for an AWS account in docs/readiness.md. The replica lacks the primary's alias and grant.
keys:
  - keyId: mrk-0123456789abcdef0123456789abcdef
    accountId: "111122223333"
    region: us-east-1
    aliases: [alias/orders]
    policy: &policy
      Version: "2012-10-17"
      Statement:
        - Sid: Manage
          Effect: Allow
          Principal: {AWS: "arn:aws:iam::111122223333:root"}
          Action: ["kms:Create*", "kms:Describe*", "kms:Get*", "kms:List*", "kms:Put*", "kms:ReplicateKey"]
          Resource: "*"
        - Sid: EncryptIfIAMAllows
          Effect: Allow
          Principal: {AWS: "arn:aws:iam::111122223333:root"}
          Action: ["kms:Encrypt", "kms:GenerateDataKey"]
          Resource: "*"
    grants:
      - granteePrincipal: arn:aws:iam::111122223333:role/billing
        operations: [Decrypt]
        encryptionContextSubset: {app: shop}
    replicas:
      - region: eu-west-1
        policy: *policy
