# Two Regions of three nodes each, plus the coordinator host (`home`), where you run CLI commands.
# See cluster/deploy/README.md for the two files that this setup needs.
name: meridian

x-machine: &machine
  image: meridian:latest
  restart: always
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 30s
  environment: { MERIDIAN_JOIN_TOKEN: "${MERIDIAN_JOIN_TOKEN:?set it to what `meridian token home` prints}" }
  healthcheck: { disable: true }

services:
  home:
    <<: *machine
    ports: ["4566:4566"]
    entrypoint: [/bin/meridian, up, --data=/data/home, --listen=0.0.0.0, --listen-peers=home, --identity=/etc/meridian/identity.yaml, --timeout=1h]
    command:
      - --regions=us-east-1,eu-west-1
      - --host=us-east-1/1=us-1,us-east-1/2=us-2,us-east-1/3=us-3
      - --host=eu-west-1/1=eu-1,eu-west-1/2=eu-2,eu-west-1/3=eu-3
    # Unlike `status`, this fails unless every Region has a leader. A node must therefore not depend on a healthy `home`.
    healthcheck: { test: [CMD, /bin/meridian, clock, status, --data=/data/home], interval: 10s, timeout: 10s, start_period: 1m }
    # A directory, because the mount of a single file keeps the old one when an editor replaces it.
    volumes: ["home:/data", "./identity:/etc/meridian:ro"]

  us-1: { <<: *machine, entrypoint: [/bin/meridian, join, --data=/data/node, --region=us-east-1, --address=us-1], volumes: ["us-1:/data"] }
  us-2: { <<: *machine, entrypoint: [/bin/meridian, join, --data=/data/node, --region=us-east-1, --address=us-2], volumes: ["us-2:/data"] }
  us-3: { <<: *machine, entrypoint: [/bin/meridian, join, --data=/data/node, --region=us-east-1, --address=us-3], volumes: ["us-3:/data"] }
  eu-1: { <<: *machine, entrypoint: [/bin/meridian, join, --data=/data/node, --region=eu-west-1, --address=eu-1], volumes: ["eu-1:/data"] }
  eu-2: { <<: *machine, entrypoint: [/bin/meridian, join, --data=/data/node, --region=eu-west-1, --address=eu-2], volumes: ["eu-2:/data"] }
  eu-3: { <<: *machine, entrypoint: [/bin/meridian, join, --data=/data/node, --region=eu-west-1, --address=eu-3], volumes: ["eu-3:/data"] }

volumes: { home: , us-1: , us-2: , us-3: , eu-1: , eu-2: , eu-3:  }
