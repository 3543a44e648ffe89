# A job whose tests have KMS at port 4566. Put it in .github/workflows, with the address of your clone of Meridian.
on: push
jobs:
  test:
    runs-on: ubuntu-latest
    env:
      AWS_ENDPOINT_URL_KMS: http://127.0.0.1:4566
      AWS_REGION: us-east-1
      AWS_DEFAULT_REGION: us-east-1 # the name that version 1 of the AWS CLI knows
      AWS_ACCESS_KEY_ID: test
      AWS_SECRET_ACCESS_KEY: test
    steps:
      - uses: actions/checkout@v7
      - uses: actions/checkout@v7
        with: { repository: YOUR/meridian, path: meridian }
      - uses: actions/setup-go@v7
        with: { go-version-file: meridian/go.mod, cache-dependency-path: meridian/go.sum }
      - run: make -C meridian build
      - run: meridian/bin/meridian serve --detach
      - run: aws kms create-key # your tests
