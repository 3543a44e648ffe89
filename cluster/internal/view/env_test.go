package view

import (
	"os/exec"
	"testing"

	"github.com/meridian-kms/meridian/region/layout"
)

func TestAWSConfigNamesEachEndpoint(t *testing.T) {
	file := &layout.Cluster{Host: "127.0.0.1", Port: 4600, Regions: []layout.Region{{Name: "us-east-1", Port: 4610}, {Name: "eu-west-1", Port: 4620}}}
	const want = `
[profile kms-us-east-1]
region = us-east-1
services = kms-us-east-1
aws_access_key_id = test
aws_secret_access_key = test

[services kms-us-east-1]
kms =
  endpoint_url = http://127.0.0.1:4610
sts =
  endpoint_url = http://127.0.0.1:4610

[profile kms-eu-west-1]
region = eu-west-1
services = kms-eu-west-1
aws_access_key_id = test
aws_secret_access_key = test

[services kms-eu-west-1]
kms =
  endpoint_url = http://127.0.0.1:4620
sts =
  endpoint_url = http://127.0.0.1:4620
`
	if got := AWSConfig(file); got != want {
		t.Errorf("profiles are\n%s", got)
	}
}

func TestExportsQuotesPaths(t *testing.T) {
	const bundle = "/home/it's me/$HOME/My Projects/authority.pem"
	commands := Exports([][2]string{{"AWS_CA_BUNDLE", bundle}}) + `printf %s "$AWS_CA_BUNDLE"`
	if got, err := exec.CommandContext(t.Context(), "sh", "-c", commands).Output(); err != nil || string(got) != bundle {
		t.Errorf("%s\ngives %q, %v", commands, got, err)
	}
}
