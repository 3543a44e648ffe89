# Principals that apply main.tf: the user alice in us-east-1 and the assumed role builder in eu-west-1.
developmentKeys: false
accounts:
  - id: "111122223333"
    policies:
      - name: use-keys
        document: {Version: "2012-10-17", Statement: [{Effect: Allow, Action: "kms:*", Resource: "*"}]}
    users:
      - name: alice
        policies: [use-keys]
        inlinePolicies:
          - name: become-builder
            document: {Version: "2012-10-17", Statement: [{Effect: Allow, Action: "sts:AssumeRole", Resource: "arn:aws:iam::111122223333:role/builder"}]}
        accessKeys: [{id: AKIAALICEEXAMPLE0001, secret: alices-secret-for-tests}]
    roles:
      - name: builder
        trustPolicy: {Version: "2012-10-17", Statement: [{Effect: Allow, Principal: {AWS: "111122223333"}, Action: "sts:AssumeRole"}]}
        policies: [use-keys]
      - name: app
        trustPolicy: {Version: "2012-10-17", Statement: [{Effect: Allow, Principal: {AWS: "111122223333"}, Action: "sts:AssumeRole"}]}
