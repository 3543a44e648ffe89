developmentKeys: false

organization:
  id: o-example123
  managementAccount: "999988887777"
  policies:
    - name: no-deletions
      document: {Version: 2012-10-17, Statement: [{Effect: Deny, Action: "kms:ScheduleKeyDeletion", Resource: "*"}]}
    - name: only-kms
      document: {Version: 2012-10-17, Statement: [{Effect: Allow, Action: ["kms:*", "sts:*"], Resource: "*"}]}
  units:
    - {name: prod, policies: [FullAWSAccess, no-deletions]}

accounts:
  - id: "999988887777"
    name: management
    root: {accessKeys: [{id: AKIAROOT000000000001, secret: root-secret-for-tests}]}

  - id: "111122223333"
    unit: prod
    controlPolicies: [only-kms]
    policies:
      - name: use-keys
        document: '{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"kms:*","Resource":"*"}]}'
      - name: at-most
        path: /limits/
        document: {Version: 2012-10-17, Statement: [{Effect: Allow, Action: "*", Resource: "*"}]}
    groups:
      - {name: admins, policies: [AdministratorAccess]}
    users:
      - name: alice
        path: /staff/
        groups: [Admins]
        tags: {team: billing}
        policies: [use-keys]
        permissionsBoundary: at-most
        inlinePolicies:
          - name: become-auditor
            document: {Version: 2012-10-17, Statement: [{Effect: Deny, Action: ["sts:TagSession", "sts:SetSourceIdentity"], Resource: "arn:aws:iam::*:role/auditor"}]}
        accessKeys:
          - {id: AKIAALICE00000000001, secret: alice-secret-for-tests}
          - {id: AKIAALICE00000000002, secret: alice-secret-for-tests, active: false}
      - name: idle
        accessKeys: [{id: AKIAIDLE000000000001, secret: idle-secret-for-tests}]
    roles:
      - name: auditor
        maxSessionSeconds: 7200
        policies: [use-keys]
        trustPolicy:
          Version: "2012-10-17"
          Statement:
            - {Effect: Allow, Principal: {AWS: "111122223333"}, Action: ["sts:AssumeRole", "sts:TagSession"]}
            - {Effect: Allow, Principal: {AWS: "arn:aws:iam::111122223333:role/tagger"}, Action: "sts:SetSourceIdentity"}
      - name: tagger
        tags: {team: none, kind: role}
        policies: [AdministratorAccess]
        trustPolicy:
          Version: "2012-10-17"
          Statement:
            - {Effect: Allow, Principal: {AWS: "arn:aws:iam::111122223333:user/staff/alice"}, Action: ["sts:AssumeRole", "sts:TagSession", "sts:SetSourceIdentity"]}

  - id: "444455556666"
    inOrganization: false
    users:
      - name: bob
        accessKeys: [{id: AKIABOB0000000000001, secret: bobs-secret-for-tests}]
    roles:
      - name: partner
        path: /team/
        trustPolicy:
          Version: "2012-10-17"
          Statement:
            - Effect: Allow
              Principal: {AWS: "arn:aws:iam::111122223333:root"}
              Action: "sts:AssumeRole"
              Condition: {StringEquals: {"sts:ExternalId": handshake}}

services:
  - {name: logs.amazonaws.com, accessKeys: [{id: AKIALOGS000000000001, secret: logs-secret-for-tests}]}

shares:                               # keys that their account lets others use, as through AWS RAM
  - keys: ["arn:aws:kms:us-east-1:111122223333:key/00000000-0000-4000-8000-000000000001"]
    principals: ["444455556666"]
  - keys: ["arn:aws:kms:us-east-1:111122223333:key/00000000-0000-4000-8000-000000000002"]
    principals: ["arn:aws:iam::111122223333:role/auditor"]
    actions: [kms:Sign, kms:Verify]   # left out: what AWS's default permission allows
