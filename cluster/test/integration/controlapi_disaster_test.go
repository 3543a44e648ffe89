package integration_test

import (
	"context"
	"encoding/json"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// withVirtualNodes runs a test against a cluster as `meridian up` starts it, in virtual time.
func withVirtualNodes(t *testing.T, nodes int, regions []string, test func(explainer)) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: regions, Nodes: nodes}})
		test(explainer{api: apiOf(t, c), c: c})
	})
}

// wantNoAdvice checks that the next step for the latest failure lacks a text.
func (ex explainer) wantNoAdvice(text string) {
	ex.t.Helper()
	var e controlapi.ExplainedRequest
	kmstest.OK(ex.t, json.Unmarshal([]byte(ex.want("GET /explain", "", http.StatusOK, "")), &e))
	if strings.Contains(e.Next, text) {
		ex.t.Errorf("the next step has %q: %s", text, e.Next)
	}
}

func TestExplainWhileRegionIsDown(t *testing.T) {
	withExplainer(t, func(ex explainer) {
		const down = `(?-s:^.*\n)cause: us-east-1 is down now\..*next: us-east-1/1: stopped.*meridian start us-east-1`
		key := object{"KeyId": path.Base(ex.key)}
		single := ex.kms("", root, east, "CreateKey", object{})("KeyMetadata.KeyId")
		ex.kms("", root, east, "CreateAlias", object{"AliasName": "alias/orders", "TargetKeyId": ex.key})
		ex.kms("", root, east, "ReplicateKey", with(key, "ReplicaRegion", west))
		ex.want("POST /nodes/kill", `{"nodes": ["us-east-1"]}`, http.StatusOK, "")

		ex.fails(kmsapi.KMSInvalidStateException, root, west, "UpdatePrimaryRegion", with(key, "PrimaryRegion", west), "region-loss")
		ex.wantExplained("", down)
		ex.wantNoAdvice("Send")
		ex.fails(kmsapi.NotFoundException, root, west, "EnableKeyRotation", object{"KeyId": ex.key}, "region-loss")
		ex.wantNoAdvice("Send")
		ex.fails(kmsapi.NotFoundException, root, west, "DescribeKey", object{"KeyId": ex.key},
			"Pass "+strings.Replace(ex.key, east, west, 1)+`\.$`)
		ex.fails(kmsapi.NotFoundException, root, west, "DescribeKey", object{"KeyId": single}, "It may be there")
		ex.wantNoAdvice("reset")
		ex.fails(kmsapi.NotFoundException, root, west, "DescribeKey", object{"KeyId": "alias/orders"}, "CreateAlias in eu-west-1")
		ex.kms("", root, west, "DisableKey", key)
		ex.fails(kmsapi.DisabledException, root, west, "Encrypt", with(key, "Plaintext", "eA=="), "Call EnableKey in eu-west-1")
		ex.wantExplained("", down)

		ex.fails(kmsapi.KMSInternalException, root, east, "ListKeys", object{}, "met these faults: us-east-1 is killed")
		ex.wantExplained("", down)
		ex.want("POST /nodes/start", `{"nodes": ["us-east-1"]}`, http.StatusOK, "")
		ex.wantExplained("", `cause: The request met these faults: us-east-1 is killed[^;]*next: `)

		ex.want("POST /regions/us-east-1/stop", "{}", http.StatusNoContent, "")
		ex.fails(kmsapi.KMSInternalException, root, east, "ListKeys", object{}, "meridian start us-east-1")
		ex.wantNoAdvice("rule remove")
	})
}

func TestExplainDuringOutageRule(t *testing.T) {
	withExplainer(t, func(ex explainer) {
		key := object{"KeyId": path.Base(ex.key)}
		ex.kms("", root, east, "ReplicateKey", with(key, "ReplicaRegion", west))
		ex.want("POST /rules", `{"effect": "outage", "region": "us-east-1"}`, http.StatusCreated, "")
		ex.fails(kmsapi.UnsupportedOperationException, root, west, "EnableKeyRotation", key, "us-east-1 is down now.*rule remove r1")
		ex.wantNoAdvice("Send")
	})
}

func TestExplainAfterRecovery(t *testing.T) {
	withVirtualNodes(t, 1, []string{east, west}, func(ex explainer) {
		t, c := ex.t, ex.c
		key := object{"KeyId": ex.kms("", root, east, "CreateKey", object{"MultiRegion": true})("KeyMetadata.KeyId")}
		single := object{"KeyId": ex.kms("", root, east, "CreateKey", object{})("KeyMetadata.KeyId")}
		ex.kms("", root, east, "ReplicateKey", with(key, "ReplicaRegion", west))
		time.Sleep(10 * time.Second)
		kmstest.OK(t, c.Kill(t.Context(), east+"/1"))
		kmstest.OK(t, os.Remove(string(c.Dir.Node(east+"/1")))) // a link to the simulated disk
		ex.fails(kmsapi.UnsupportedOperationException, root, west, "EnableKeyRotation", key, "meridian recover-region us-east-1")

		_, err := c.RecoverRegion(t.Context(), east, operate.RecoverOptions{Empty: true, Force: true})
		kmstest.OK(t, err)
		time.Sleep(30 * time.Second)
		encrypt := with(key, "Plaintext", "eA==")
		ex.fails(kmsapi.DisabledException, root, east, "Encrypt", encrypt, "default policy.*next: `meridian doctor` warns.*policy")
		ex.wantExplained("", "cause: A recovery or restore of us-east-1")
		ex.wantNoAdvice("EnableKey")
		ex.fails(kmsapi.NotFoundException, root, east, "DescribeKey", single, "The recovery has lost it")
		ex.wantNoAdvice("reset")

		ex.kms("", root, east, "PutKeyPolicy", with(key, "Policy", `{"Statement": [`+allowRoot+`]}`))
		ex.fails(kmsapi.DisabledException, root, east, "Encrypt", encrypt, "next: Call EnableKey in us-east-1")
	})
}

// The lost replica returns without any recovery.
func TestExplainAfterOlderFilesArePutBack(t *testing.T) {
	withVirtualNodes(t, 1, []string{east, west}, func(ex explainer) {
		t, c := ex.t, ex.c
		dir, err := filepath.EvalSymlinks(string(c.Dir.Node(east + "/1")))
		kmstest.OK(t, err)
		older := t.TempDir()
		kmstest.OK(t, c.Stop(t.Context(), east+"/1"))
		kmstest.OK(t, os.CopyFS(older, os.DirFS(dir)))
		kmstest.OK(t, c.Start(t.Context(), east+"/1"))

		key := object{"KeyId": ex.kms("", root, west, "CreateKey", object{"MultiRegion": true})("KeyMetadata.KeyId")}
		ex.kms("", root, west, "ReplicateKey", with(key, "ReplicaRegion", east))
		time.Sleep(10 * time.Second)
		kmstest.OK(t, c.Stop(t.Context(), east+"/1"))
		kmstest.OK(t, os.RemoveAll(dir))
		kmstest.OK(t, os.CopyFS(dir, os.DirFS(older)))
		for _, secret := range []string{"root.key", "keystore"} { // CopyFS does not keep modes
			kmstest.OK(t, os.Chmod(filepath.Join(dir, secret), 0o600))
		}
		kmstest.OK(t, os.RemoveAll(c.Dir.Watermarks())) // or the node would not start
		kmstest.OK(t, c.Start(t.Context(), east+"/1"))
		time.Sleep(10 * time.Minute)

		encrypt := with(key, "Plaintext", "eA==")
		ex.fails(kmsapi.DisabledException, root, east, "Encrypt", encrypt, "default policy.*next: Do not")
		ex.wantNoAdvice("EnableKey")
	})
}

func TestExplainDecapsulate(t *testing.T) {
	withExplainer(t, func(ex explainer) {
		created := ex.kms("", root, east, "CreateKey", object{"KeySpec": "ML_KEM_768", "KeyUsage": "ENCAPSULATE_DECAPSULATE"})
		ex.fails(kmsapi.InvalidCiphertextException, root, east, "Decapsulate", object{
			"KeyId":                      created("KeyMetadata.KeyId"),
			"EncapsulationAlgorithm":     "ML_KEM",
			"SharedSecretCiphertextBlob": make([]byte, 1087),
		}, "length does not fit")
	})
}

func TestRoleWaitsForElection(t *testing.T) {
	withVirtualNodes(t, 5, []string{east}, func(ex explainer) {
		onRole := func(verb, role string, status int, want string) {
			ex.t.Helper()
			ex.want("POST /nodes/"+verb, `{"nodes": ["us-east-1/`+role+`"]}`, status, want)
		}
		first := ex.c.Leader(east)
		onRole("kill", "leader", http.StatusOK, first)
		onRole("start", "leader", http.StatusBadRequest, "("+first+")")
		onRole("resume", "leader", http.StatusBadRequest, "write us-east-1 for all")
		onRole("kill", "leader", http.StatusOK, "")
		ex.want("POST /faults", `{"kind": "partition", "a": "us-east-1/follower", "b": "us-east-1"}`, http.StatusCreated, "")

		time.Sleep(10 * time.Second) // the two nodes that remain connected cannot elect a leader
		began := time.Now()
		onRole("kill", "follower", http.StatusConflict, "no leader")
		if waited := time.Since(began); waited >= time.Second {
			ex.t.Errorf("the command waited %v for an impossible election", waited)
		}
	})
}

func TestShutdownEndsWaitForNode(t *testing.T) {
	withVirtualNodes(t, 1, []string{east}, func(ex explainer) {
		kmstest.OK(ex.t, ex.c.Kill(ex.t.Context(), east+"/1"))
		responded := make(chan struct{})
		go func() {
			defer close(responded)
			_, _ = ex.c.KMS(east).ListKeys(context.WithoutCancel(ex.t.Context()), nil) // fails
		}()
		time.Sleep(100 * time.Millisecond)

		began := time.Now()
		kmstest.OK(ex.t, ex.c.Close())
		if took := time.Since(began); took >= time.Second {
			ex.t.Errorf("the shutdown took %v of virtual time", took)
		}
		<-responded
	})
}
