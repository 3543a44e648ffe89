keys:
  - region: us-east-1
    keyId: mrk-0123456789abcdef0123456789abcdef
    aliases: [alias/orders]
    replicas: [{region: eu-west-1, aliases: [alias/orders]}]
