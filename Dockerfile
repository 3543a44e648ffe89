# The full image: Meridian with the tools that LocalStack and local-kms set-ups expect, and moto for the
# other AWS services. See docs/drop-in.md. `make image` builds the minimal image.
#
#   docker build -t meridian-full .
#   podman build -t meridian-full --format docker .     # the OCI format has no health check

ARG GO_IMAGE=golang:1.26
# Debian 13 is the first release that packages moto 5.
ARG BASE_IMAGE=debian:13-slim

FROM ${GO_IMAGE} AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
# For `meridian version -o json`, since the build context has no .git.
ARG MERIDIAN_COMMIT
RUN scripts/dist.sh /out

FROM ${BASE_IMAGE} AS tools
# The last two lines of packages are optional for moto, but services such as CloudFormation need them.
RUN apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
      awscli ca-certificates curl jq netcat-openbsd openssl python-is-python3 unzip wget zip \
      python3-boto3 python3-flask python3-flask-cors python3-moto \
      python3-aws-xray-sdk python3-graphql-core python3-joserfc python3-jsondiff python3-jsonpath-ng \
      python3-multipart python3-openapi-spec-validator python3-pkg-resources python3-pyparsing python3-yaml \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin /var/cache/apt/archives/*.deb
# These defaults are in a file, so that a script can override them with variables or `aws configure`.
# LocalStack and MiniStack have version 1 of the AWS CLI, which takes binary arguments as they are, not in base64.
# floci has version 2 with a default endpoint. scripts/image/full/aws chooses the file.
RUN mkdir -p ~/.aws /etc/floci/aws \
 && printf '%s\n' '[default]' 'region = us-east-1' 'aws_access_key_id = test' 'aws_secret_access_key = test' \
      | tee ~/.aws/config >/etc/floci/aws/config \
 && echo 'cli_binary_format = raw-in-base64-out' >>~/.aws/config \
 && echo 'endpoint_url = http://localhost:4566' >>/etc/floci/aws/config
# The other emulators' data directories, for any --user. /data must be missing, because it marks a local-kms set-up.
RUN install -d -m 1777 /app /app/data /tmp/localstack /tmp/ministack-state /var/lib/localstack

FROM tools
COPY --from=build /out/meridian /usr/bin/
COPY --from=build /out/LICENSE /out/THIRD_PARTY_NOTICES /licenses/
COPY scripts/image/full/ /usr/local/bin/
# Debian's packages keep their own notices.
RUN ln -s /usr/share/doc /licenses/debian

LABEL org.opencontainers.image.title=meridian-full
ENV MERIDIAN_IN_IMAGE=1 AWS_PAGER="" AWS_EC2_METADATA_DISABLED=true
# Port 8080 can be published without EXPOSE. Under Podman 4, Testcontainers for Node.js times out on an
# exposed port that is not published.
EXPOSE 4566
HEALTHCHECK --interval=10s --timeout=5s --start-period=5m CMD ["meridian", "serve", "--full-drop-in", "--health-check"]
# There is no USER, because set-ups mount directories that root owns, and install packages.
ENTRYPOINT ["docker-entrypoint.sh"]
