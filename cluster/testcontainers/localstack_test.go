package meridian_test

import (
	"os"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/modules/localstack"

	"meridian/cluster/testcontainers"
)

// With the full image, LocalStack's module and this one must both wait for an init script.
func TestModulesWaitForInitScripts(t *testing.T) {
	image := os.Getenv("MERIDIAN_FULL_IMAGE")
	if image == "" {
		t.Skip("set MERIDIAN_FULL_IMAGE to an image built from the Dockerfile, or run `make container`")
	}
	script := func() testcontainers.ContainerCustomizer {
		return testcontainers.WithFiles(testcontainers.ContainerFile{
			Reader:            strings.NewReader("#!/bin/bash\nsleep 2\nawslocal kms create-key --tags TagKey=_custom_id_,TagValue=orders\n"),
			ContainerFilePath: "/etc/localstack/init/ready.d/key.sh",
			FileMode:          0o755,
		})
	}
	for name, run := range map[string]func() (testcontainers.Container, error){
		"localstack": func() (testcontainers.Container, error) { return localstack.Run(t.Context(), image, script()) },
		"meridian":   func() (testcontainers.Container, error) { return meridian.Run(t.Context(), image, script()) },
	} {
		t.Run(name, func(t *testing.T) {
			container, err := run()
			testcontainers.CleanupContainer(t, container)
			if err != nil {
				t.Fatal(err)
			}
			url, err := container.PortEndpoint(t.Context(), "4566/tcp", "http")
			if err != nil {
				t.Fatal(err)
			}
			client := kms.New(kms.Options{
				Region:       "us-east-1",
				BaseEndpoint: &url,
				Credentials:  credentials.NewStaticCredentialsProvider("test", "test", ""),
			})
			if _, err := client.DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: new("orders")}); err != nil {
				t.Error(err)
			}
		})
	}
}
