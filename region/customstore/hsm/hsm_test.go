package hsm_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/meridian-kms/meridian/region/customstore/hsm"
	"github.com/meridian-kms/meridian/region/customstore/keymanager"
)

// These tests use the file token by default, and SoftHSM with -tags softhsm.

const password = "kmsuser-1"

// cluster creates a CloudHSM cluster and returns its directory and matching key store settings.
func cluster(t *testing.T, hsms int) (string, keymanager.Settings) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "hsm")
	c, err := hsm.Create(dir, "us-east-1", "", password, hsms)
	if err != nil {
		t.Fatal(err)
	}
	return dir, keymanager.Settings{Region: "us-east-1", StoreID: "cks-1", Cluster: c.ID, Password: password, TrustAnchor: c.TrustAnchor}
}

func open(t *testing.T, dir string, store keymanager.Settings) *hsm.Client {
	t.Helper()
	m := hsm.Open(dir, store)
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	return m
}

func want(t *testing.T, what string, err error, kind keymanager.Kind) {
	t.Helper()
	if keymanager.KindOf(err) != kind || (err == nil) != (kind == "") {
		t.Errorf("%s: got %v, want %q", what, err, kind)
	}
}

func change(t *testing.T, dir, id string, do func(*hsm.Cluster)) {
	t.Helper()
	if err := hsm.Change(dir, id, func(cluster *hsm.Cluster) error { do(cluster); return nil }); err != nil {
		t.Fatal(err)
	}
}

var (
	toCreate      = keymanager.Use{Operation: keymanager.CreateStore}
	toConnect     = keymanager.Use{Operation: keymanager.ConnectStore}
	toHealthCheck = keymanager.Use{Operation: keymanager.HealthCheck}
)

func TestKeyLifecycle(t *testing.T) {
	dir, store := cluster(t, 2)
	ctx := t.Context()
	leader, follower := open(t, dir, store), open(t, dir, store)
	want(t, "create", leader.Check(ctx, toCreate), "")
	want(t, "connect", leader.Check(ctx, toConnect), "")
	want(t, "connect another node", follower.Check(ctx, toConnect), "")
	id, err := leader.NewKey(ctx)
	if err != nil {
		t.Fatal(err)
	}
	use := keymanager.Use{Operation: "Encrypt", Key: id}
	sealed, err := leader.Encrypt(ctx, use, []byte("plaintext"), []byte("context"))
	if err != nil || bytes.Contains(sealed, []byte("plaintext")) || len(sealed) > len("plaintext")+keymanager.Overhead {
		t.Fatalf("sealed to %x, %v", sealed, err)
	}
	for range 2 {
		opened, err := follower.Decrypt(ctx, use, sealed, []byte("context"))
		if err != nil || string(opened) != "plaintext" {
			t.Errorf("decrypted to %q, %v", opened, err)
		}
	}
	_, err = follower.Decrypt(ctx, use, sealed, []byte("another"))
	want(t, "another context", err, keymanager.InvalidCiphertext)
	_, err = follower.Decrypt(ctx, use, sealed[:20], []byte("context"))
	want(t, "cut off", err, keymanager.InvalidCiphertext)
	damaged := bytes.Clone(sealed)
	damaged[len(damaged)-1] ^= 1
	_, err = follower.Decrypt(ctx, use, damaged, []byte("context"))
	want(t, "damaged", err, keymanager.InvalidCiphertext)
	if random, err := leader.Random(ctx, 1024); err != nil || len(random) != 1024 || bytes.Count(random, []byte{0}) > 100 {
		t.Errorf("random bytes: %x, %v", random, err)
	}

	want(t, "delete", leader.DeleteKey(ctx, id), "")
	want(t, "delete again", leader.DeleteKey(ctx, id), "")
	_, err = follower.Decrypt(ctx, use, sealed, []byte("context"))
	want(t, "after deletion", err, keymanager.KeyLost)
	want(t, "key", follower.Key(ctx, use), keymanager.KeyLost)
}

// TestKeysAreSharedAcrossProcesses checks that a parent and a child process can use each other's
// keys.
func TestKeysAreSharedAcrossProcesses(t *testing.T) {
	const variable = "MERIDIAN_TEST_HSM"
	plaintext := []byte("plaintext")
	if payload := os.Getenv(variable); payload != "" {
		var child struct {
			Folder, Cluster, Key string
			Sealed               []byte
		}
		if err := json.Unmarshal([]byte(payload), &child); err != nil {
			t.Fatal(err)
		}
		m := open(t, child.Folder, keymanager.Settings{Region: "us-east-1", StoreID: "cks-1", Cluster: child.Cluster, Password: password})
		if opened, err := m.Decrypt(t.Context(), keymanager.Use{Key: child.Key}, child.Sealed, nil); err != nil || !bytes.Equal(opened, plaintext) {
			t.Fatalf("decrypted to %q, %v", opened, err)
		}
		id, err := m.NewKey(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		sealed, err := m.Encrypt(t.Context(), keymanager.Use{Key: id}, plaintext, nil)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Printf("made %s %x\n", id, sealed)
		return
	}
	dir, store := cluster(t, 2)
	m := open(t, dir, store)
	id, err := m.NewKey(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	sealed, err := m.Encrypt(t.Context(), keymanager.Use{Key: id}, plaintext, nil)
	if err != nil {
		t.Fatal(err)
	}
	payload, err := json.Marshal(map[string]any{"Folder": dir, "Cluster": store.Cluster, "Key": id, "Sealed": sealed})
	if err != nil {
		t.Fatal(err)
	}
	child := exec.Command(os.Args[0], "-test.run=^TestKeysAreSharedAcrossProcesses$")
	child.Env = append(os.Environ(), variable+"="+string(payload))
	out, err := child.CombinedOutput()
	if err != nil {
		t.Fatalf("the other process: %v\n%s", err, out)
	}
	if _, err := fmt.Sscanf(string(out), "made %s %x", &id, &sealed); err != nil {
		t.Fatalf("the other process said %s", out)
	}
	if opened, err := m.Decrypt(t.Context(), keymanager.Use{Key: id}, sealed, nil); err != nil || !bytes.Equal(opened, plaintext) {
		t.Errorf("decrypted to %q, %v", opened, err)
	}
}

func TestConcurrentUse(t *testing.T) {
	dir, store := cluster(t, 2)
	m := open(t, dir, store)
	id, err := m.NewKey(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for i := range 20 {
		all.Go(func() {
			use, text := keymanager.Use{Key: id}, []byte{byte(i), 1, 2}
			for range 10 {
				sealed, err := m.Encrypt(t.Context(), use, text, text)
				if err != nil {
					t.Error(err)
					return
				}
				if opened, err := m.Decrypt(t.Context(), use, sealed, text); err != nil || !bytes.Equal(opened, text) {
					t.Errorf("decrypted to %x, %v", opened, err)
				}
			}
		})
	}
	all.Wait()
}

func TestHSMOutages(t *testing.T) {
	dir, store := cluster(t, 2)
	ctx, m := t.Context(), open(t, dir, store)
	id, err := m.NewKey(ctx)
	if err != nil {
		t.Fatal(err)
	}
	encrypt := func() error {
		_, err := m.Encrypt(ctx, keymanager.Use{Key: id}, []byte("p"), nil)
		return err
	}
	for _, tt := range []struct {
		down                         []bool
		create, newKey, connect, use keymanager.Kind
	}{
		{[]bool{true, false}, keymanager.TooFewHSMs, keymanager.TooFewHSMs, "", ""},
		{[]bool{true, true}, keymanager.TooFewHSMs, keymanager.TooFewHSMs, keymanager.TooFewHSMs, keymanager.TooFewHSMs},
		{[]bool{false, false}, "", "", "", ""},
	} {
		change(t, dir, store.Cluster, func(c *hsm.Cluster) {
			for i, down := range tt.down {
				c.HSMs[i].Down = down
			}
		})
		want(t, "create a store", m.Check(ctx, toCreate), tt.create)
		_, err := m.NewKey(ctx)
		want(t, "create a key", err, tt.newKey)
		want(t, "health check", m.Check(ctx, toHealthCheck), tt.connect)
		want(t, "encrypt", encrypt(), tt.use)
		want(t, "connect", m.Check(ctx, toConnect), tt.connect)
	}
	change(t, dir, store.Cluster, func(c *hsm.Cluster) { c.HSMs[1].Zone = c.HSMs[0].Zone })
	want(t, "create with one zone", m.Check(ctx, toCreate), keymanager.TooFewHSMs)
}

func TestLogin(t *testing.T) {
	dir, store := cluster(t, 2)
	ctx := t.Context()
	connect := func(id, password string) error {
		s := store
		s.StoreID, s.Password = id, password
		return open(t, dir, s).Check(ctx, toConnect)
	}
	setPassword := func(password string) {
		t.Helper()
		if err := hsm.Change(dir, store.Cluster, func(c *hsm.Cluster) error { return c.SetPassword(dir, password) }); err != nil {
			t.Fatal(err)
		}
	}
	want(t, "a wrong password", connect("cks-1", "another1"), keymanager.WrongPassword)
	want(t, "the right one", connect("cks-1", password), "")
	want(t, "again", connect("cks-1", password), "")
	want(t, "another store, now that KMS has changed it", connect("cks-2", password), keymanager.WrongPassword)
	setPassword("kmsuser-2")
	want(t, "the old password", connect("cks-1", password), keymanager.WrongPassword)
	want(t, "the new password", connect("cks-1", "kmsuser-2"), "")

	for range 5 {
		want(t, "guess", connect("cks-2", "guessing"), keymanager.WrongPassword)
	}
	want(t, "locked out", connect("cks-1", "kmsuser-2"), keymanager.UserLockedOut)
	setPassword("kmsuser-3")
	want(t, "a new password ends it", connect("cks-1", "kmsuser-3"), "")

	change(t, dir, store.Cluster, func(c *hsm.Cluster) { c.KMSUser.LoggedIn = true })
	want(t, "somebody is logged in", connect("cks-1", "kmsuser-3"), keymanager.UserLoggedIn)
	change(t, dir, store.Cluster, func(c *hsm.Cluster) { c.KMSUser = nil })
	want(t, "no user", connect("cks-1", "kmsuser-3"), keymanager.UserNotFound)
}

func TestClusterIdentity(t *testing.T) {
	dir, store := cluster(t, 2)
	ctx := t.Context()
	elsewhere, nowhere, misspelt, distrusted := store, store, store, store
	elsewhere.Region, nowhere.Cluster, misspelt.Cluster, distrusted.TrustAnchor = "eu-west-1", "cluster-aaaaaaaaaaa", "../x", "-"
	want(t, "another Region", open(t, dir, elsewhere).Check(ctx, toCreate), keymanager.ClusterNotFound)
	want(t, "no cluster", open(t, dir, nowhere).Check(ctx, toCreate), keymanager.ClusterNotFound)
	want(t, "no id", open(t, dir, misspelt).Check(ctx, toCreate), keymanager.ClusterNotFound)
	want(t, "another certificate", open(t, dir, distrusted).Check(ctx, toCreate), keymanager.WrongTrustAnchor)

	// Only a cluster created from a backup shares the original's keys.
	id, err := open(t, dir, store).NewKey(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, from := range []string{store.Cluster, ""} {
		c, err := hsm.Create(dir, "us-east-1", from, password, 2)
		if err != nil {
			t.Fatal(err)
		}
		next := store
		next.Cluster = c.ID
		kind, fits := keymanager.KeyLost, keymanager.WrongTrustAnchor
		if from != "" {
			kind, fits = "", ""
		}
		want(t, "moving the store to the cluster made from "+from, open(t, dir, next).Check(ctx, keymanager.Use{Operation: keymanager.UpdateStore}), fits)
		want(t, "the key in the cluster made from "+from, open(t, dir, next).Key(ctx, keymanager.Use{Key: id}), kind)
	}
	if all, err := hsm.List(dir); err != nil || len(all) != 3 {
		t.Errorf("listed %d clusters, %v", len(all), err)
	}
}

// TestFilesArePrivate checks that no HSM file contains the password or is readable by other users.
func TestFilesArePrivate(t *testing.T) {
	dir, store := cluster(t, 2)
	if _, err := open(t, dir, store).NewKey(t.Context()); err != nil {
		t.Fatal(err)
	}
	files := 0
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		files++
		text, err := os.ReadFile(path)
		if bytes.Contains(text, []byte(password)) {
			t.Errorf("%s has the password", path)
		}
		info, statErr := e.Info()
		if statErr == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s can be read by others: %v", path, info.Mode())
		}
		return errors.Join(err, statErr)
	})
	if err != nil || files < 3 {
		t.Errorf("%d files, %v", files, err)
	}
}
