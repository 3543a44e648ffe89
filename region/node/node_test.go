package node_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

func TestEveryNodeServesRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 3, "us-east-1")
		c.Ready()
		ctx, id, about := t.Context(), create(c, kms.CreateKeyInput{Description: new("orders")}).KeyId, map[string]string{"app": "orders"}
		sealed := must(c.Client(eastNode).Encrypt(ctx, &kms.EncryptInput{KeyId: id, Plaintext: []byte("hello"), EncryptionContext: about}))(t).CiphertextBlob
		for _, name := range c.File.Regions[0].Names() {
			if m := describeKey(c, name, id); m.KeyState != types.KeyStateEnabled || *m.Description != "orders" {
				t.Errorf("%s: DescribeKey: %+v", name, m)
			}
			decrypted, err := c.Client(name).Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: sealed, EncryptionContext: about})
			if err != nil || string(decrypted.Plaintext) != "hello" {
				t.Errorf("%s: Decrypt: %v, %v", name, decrypted, err)
			}
			_, err = c.Client(name).Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: sealed})
			wantCode(t, name+": Decrypt without the context", err, "InvalidCiphertextException")
		}
		// Retries with the same SDK invocation ID are deduplicated, whichever node receives them.
		once := func(o *kms.Options) {
			o.APIOptions = append(o.APIOptions, smithyhttp.SetHeaderValue("Amz-Sdk-Invocation-Id", "aa32cd1e-2f4e-4a4c-8a4f-0a6b4b3b9f7d"))
		}
		created := map[string]bool{}
		for _, name := range c.File.Regions[0].Names() {
			created[*must(c.Client(name).CreateKey(ctx, &kms.CreateKeyInput{}, once))(t).KeyMetadata.KeyId] = true
			must(c.Client(name).CreateAlias(ctx, &kms.CreateAliasInput{AliasName: new("alias/once"), TargetKeyId: id}, once))(t)
		}
		if len(created) != 1 {
			t.Errorf("one call made %d keys", len(created))
		}
		// A write through one node is immediately visible on the others, even if they lag.
		followers := slices.DeleteFunc(c.File.Regions[0].Names(), func(name string) bool {
			return name == c.Leader("us-east-1")
		})
		c.SetDisk(followers[1], func(string) time.Duration { return 20 * time.Millisecond })
		must(c.Client(followers[0]).DisableKey(ctx, &kms.DisableKeyInput{KeyId: id}))(t)
		if state := describeKey(c, followers[1], id).KeyState; state != types.KeyStateDisabled {
			t.Errorf("after DisableKey the key is %s", state)
		}
	})
}

// TestFastFailover checks that after the leader is stopped or killed, a new leader takes over
// before Raft's election timeout.
func TestFastFailover(t *testing.T) {
	sizetest.Slow(t)
	for what, end := range map[string]func(*nodetest.Cluster, string){"stopped": (*nodetest.Cluster).Stop, "killed": (*nodetest.Cluster).Kill} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.New(t, 3, "us-east-1")
				c.Ready()
				time.Sleep(time.Minute) // wait until the followers hold read leases
				old := c.Leader("us-east-1")
				term, start := c.Nodes[old].Status().Term, time.Now()
				end(c, old)
				for c.Leader("us-east-1") == "" {
					time.Sleep(time.Millisecond)
				}
				next := c.Leader("us-east-1")
				if took := time.Since(start); c.Nodes[next].Status().Term != term+1 || took >= 200*time.Millisecond {
					t.Errorf("%s led in term %d; after %v %s leads in term %d", old, term, took, next, c.Nodes[next].Status().Term)
				}
			})
		})
	}
}

// TestDamagedNodeDoesNotStart checks that a node with missing or corrupt files fails to start, with
// a one-line error that names the problem.
func TestDamagedNodeDoesNotStart(t *testing.T) {
	dir := populatedDir(t)
	at := dir.Node(eastNode)
	raftFile := filepath.Join(at.Raft(), "raft.db")
	for what, damage := range map[string]struct {
		path     string
		bytes    []byte // overwrites the start of raft.db or all of another file; nil deletes the file
		wantText string
	}{
		"lost log":           {raftFile, nil, "lost its disk"},
		"damaged log":        {raftFile, bytes.Repeat([]byte{0xa5}, 3*4096), "raft.db"},
		"damaged keystore":   {at.Keystore(), []byte("meridian?"), "keystore"},
		"another's folder":   {at.NodeFile(), []byte(`{"format":1,"clusterId":"other","name":"us-east-1/1"}`), "belongs to node us-east-1/1 () of cluster other"},
		"damaged state":      {filepath.Join(at.State(), "CURRENT"), []byte("\x00\x00\x00\x00"), "state"},
		"no root key at all": {at.Ring().Root, nil, "root key"},
	} {
		t.Run(what, func(t *testing.T) {
			before := must(os.ReadFile(damage.path))(t)
			defer os.WriteFile(damage.path, before, 0o600)
			switch {
			case damage.bytes == nil:
				ok(t, os.Remove(damage.path))
			case damage.path == raftFile:
				ok(t, os.WriteFile(damage.path, append(damage.bytes, before[len(damage.bytes):]...), 0o600))
			default:
				ok(t, os.WriteFile(damage.path, damage.bytes, 0o600))
			}
			err := runOnce(dir)
			if err == nil {
				t.Fatal("the node started")
			}
			// A directory that belongs to another node is not corrupt, so that error is not
			// Unusable.
			if errors.As(err, new(node.Unusable)) != (what != "another's folder") {
				t.Errorf("error is misclassified as Unusable or not: %v", err)
			}
			if !strings.Contains(err.Error(), damage.wantText) || strings.Contains(err.Error(), "\n") {
				t.Errorf("unexpected error text: %v", err)
			}
		})
	}
}

func TestKeyLifecycleInThreeRegions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1", "eu-west-1", "ap-southeast-2")
		c.Ready()
		ctx, local := t.Context(), c.Client(eastNode)
		key := create(c, kms.CreateKeyInput{MultiRegion: new(true)})
		id := key.KeyId
		for _, region := range []string{"eu-west-1", "ap-southeast-2"} {
			r := must(local.ReplicateKey(ctx, &kms.ReplicateKeyInput{KeyId: id, ReplicaRegion: &region}))(t)
			if state := r.ReplicaKeyMetadata.KeyState; state != types.KeyStateCreating {
				t.Errorf("ReplicateKey to %s: %s", region, state)
			}
		}
		time.Sleep(10 * time.Second)
		blob := encryptOn(c, eastNode, id)
		must(local.RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: id}))(t)
		time.Sleep(10 * time.Second)
		must(local.UpdatePrimaryRegion(ctx, &kms.UpdatePrimaryRegionInput{KeyId: id, PrimaryRegion: new("eu-west-1")}))(t)
		time.Sleep(10 * time.Second)
		current := *describeKey(c, eastNode, id).CurrentKeyMaterialId
		if current == *key.CurrentKeyMaterialId {
			t.Error("the key was not rotated")
		}
		for _, name := range []string{eastNode, westNode, "ap-southeast-2/1"} {
			m := describeKey(c, name, id)
			if m.KeyState != types.KeyStateEnabled || *m.CurrentKeyMaterialId != current || *m.MultiRegionConfiguration.PrimaryKey.Region != "eu-west-1" {
				t.Errorf("%s returned %+v", name, m)
			}
			if !decrypts(c, name, id, blob) {
				t.Errorf("%s does not decrypt what was encrypted before the rotation", name)
			}
		}
	})
}
