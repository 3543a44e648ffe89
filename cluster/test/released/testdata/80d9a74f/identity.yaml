developmentKeys: true
accounts:
  - id: "111122223333"
    policies:                     # managed policies, attached by name or ARN
      - name: use-keys
        document: {Version: "2012-10-17", Statement: [{Effect: Allow, Action: "kms:*", Resource: "*"}]}
    users:
      - name: alice
        tags: {team: billing}
        policies: [use-keys]
        accessKeys: [{id: AKIAALICEEXAMPLE0001, secret: alices-secret-for-tests}]
    roles:
      - name: auditor
        trustPolicy: {Version: "2012-10-17", Statement: [{Effect: Allow, Principal: {AWS: "111122223333"}, Action: "sts:AssumeRole"}]}
        policies: [use-keys]
