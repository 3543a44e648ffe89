keys:
  - keyId: mrk-1234abcd12ab34cd56ef1234567890ab
    description: orders
    tags: {team: orders}
    rotationPeriodInDays: 90
    aliases: [alias/orders]
    replicas:
      - {region: eu-west-1, aliases: [alias/orders]}
  - keyId: 00000000-0000-4000-8000-000000000001
    keySpec: HMAC_256
    keyUsage: GENERATE_VERIFY_MAC
    material: 5cdaead27fe7da2de47945d73cd6d79e36494e73802f3cd3869f1d2cb0b5d7a9
  - {keyId: 00000000-0000-4000-8000-000000000002, origin: EXTERNAL, material: 5cdaead27fe7da2de47945d73cd6d79e36494e73802f3cd3869f1d2cb0b5d7a9}
