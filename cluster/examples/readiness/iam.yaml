# The IAM policy of the role shop in docs/readiness.md. It names only the key in us-east-1.
accounts:
  - id: "111122223333"
    roles:
      - name: shop
        trustPolicy:
          Statement: {Effect: Allow, Principal: {Service: ec2.amazonaws.com}, Action: "sts:AssumeRole"}
        inlinePolicies:
          - name: orders
            document:
              Statement:
                Effect: Allow
                Action: kms:GenerateDataKey
                Resource: arn:aws:kms:us-east-1:111122223333:key/mrk-0123456789abcdef0123456789abcdef
