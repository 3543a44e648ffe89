package gotest

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/cli"
	"github.com/meridian-kms/meridian/cluster/kmstest"
)

func TestMain(m *testing.M) {
	kmstest.Init(cli.Run) // lets this test binary run the cluster's processes
	m.Run()
}

func TestWriteSurvivesItsLeadersCrash(t *testing.T) {
	meridian := kmstest.Start(t, kmstest.Nodes(3), kmstest.Regions("us-east-1"))
	client := meridian.Client("us-east-1")

	meridian.CheckConsistency(func() {
		created, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{})
		kmstest.OK(t, err)
		key := created.KeyMetadata.KeyId
		_, err = client.DisableKey(t.Context(), &kms.DisableKeyInput{KeyId: key})
		kmstest.OK(t, err)

		meridian.Kill(meridian.Leader("us-east-1"))

		described, err := client.DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: key})
		kmstest.OK(t, err)
		if got := described.KeyMetadata.KeyState; got != types.KeyStateDisabled {
			t.Errorf("after the crash, the key is %s, want Disabled", got)
		}
	})
}
