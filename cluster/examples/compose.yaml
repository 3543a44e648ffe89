# One endpoint for a whole stack: Meridian serves KMS and STS, and forwards every other service to
# moto. See docs/stack.md. Build the image with `make image && docker load -i bin/image/meridian.tar`.
services:
  meridian:
    image: meridian:latest
    ports: ["127.0.0.1:4566:4566"]
    read_only: true
    environment:
      MERIDIAN_FORWARD_TO: http://moto:5000
      PERSISTENCE: "1" # keeps the KMS keys; moto keeps nothing across restarts
    volumes: ["kms:/var/lib/localstack"]
    depends_on: [moto]

  moto:
    image: motoserver/moto:5.1.22
    environment:
      MOTO_IAM_LOAD_MANAGED_POLICIES: "true" # lets roles attach AWS managed policies

  app:
    image: amazon/aws-cli
    command: kms create-key
    environment:
      AWS_ENDPOINT_URL: http://meridian:4566
      AWS_REGION: us-east-1
      AWS_DEFAULT_REGION: us-east-1
      # The built-in administrator. Unlike the root key "test", it can assume roles.
      AWS_ACCESS_KEY_ID: AKIAMERIDIANADMIN001
      AWS_SECRET_ACCESS_KEY: public-test-secret
    depends_on:
      meridian: { condition: service_healthy }

volumes:
  kms:
