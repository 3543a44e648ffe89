package e2e

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/test/clustertest"
	"github.com/meridian-kms/meridian/region/layout"
)

// TestKubernetesManifests applies the manifests in cluster/deploy to a real kube-apiserver, with strict
// field validation and the restricted Pod Security Standard. There is no kubelet, so no pod runs.
// MERIDIAN_KUBERNETES names a directory whose bin has etcd, kube-apiserver and kubectl.
func TestKubernetesManifests(t *testing.T) {
	skipIfShort(t)
	prefix := os.Getenv("MERIDIAN_KUBERNETES")
	if prefix == "" {
		t.Skip("needs kube-apiserver, which `make programs` installs with micromamba")
	}
	k := startAPIServer(t, filepath.Join(prefix, "bin"))
	k.do(t, "create", "namespace", "meridian")
	k.do(t, "label", "namespace", "meridian", "pod-security.kubernetes.io/warn=restricted")

	manifests := k.do(t, "kustomize", "../../deploy/kubernetes")
	for _, tc := range []struct{ name, old, new, want string }{
		{"unknown field", "minReadySeconds:", "minReadySecs:", `unknown field "spec.minReadySecs"`},
		{"invalid value", "port: 5566", "port: 75566", "must be between 1 and 65535"},
		{"insecure pod", "runAsNonRoot: true", "runAsNonRoot: false", "would violate PodSecurity"},
	} {
		t.Run("rejects "+tc.name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "broken.yaml")
			ok(t, os.WriteFile(file, []byte(strings.ReplaceAll(manifests, tc.old, tc.new)), 0o600))
			_, err := k.run("apply", "--validate=strict", "--dry-run=server", "-f", file)
			if err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("got %v, want an error with %q", err, tc.want)
			}
		})
	}

	k.do(t, "apply", "--validate=strict", "-n", "meridian", "-f", "../../deploy/restore.yaml")
	k.do(t, "apply", "--validate=strict", "-k", "../../deploy/kubernetes")
	got := k.do(t, "get", "statefulsets", "-n", "meridian", "-o", "jsonpath={.items[*].metadata.name}")
	if want := "home node-ap-southeast-2 node-eu-west-1 node-us-east-1"; got != want {
		t.Errorf("the StatefulSets are %q, want %q", got, want)
	}
}

// apiServer is a kube-apiserver with its etcd, both on loopback.
type apiServer struct {
	bin   string
	dir   string
	port  int
	token string
}

func startAPIServer(t *testing.T, bin string) *apiServer {
	t.Helper()
	k := &apiServer{bin: bin, dir: t.TempDir(), port: clustertest.FreePort(t, 1, 2), token: rand.Text()}
	clientURL := "http://" + address(layout.RegionPort(k.port, 1)+1)
	peerURL := "http://" + address(layout.RegionPort(k.port, 1)+2)
	k.start(t, "etcd", "--data-dir=etcd", "--listen-client-urls="+clientURL, "--advertise-client-urls="+clientURL,
		"--listen-peer-urls="+peerURL, "--initial-advertise-peer-urls="+peerURL, "--initial-cluster=default="+peerURL)

	key, err := rsa.GenerateKey(rand.Reader, 2048)
	ok(t, err)
	keyPEM := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})
	ok(t, os.WriteFile(filepath.Join(k.dir, "accounts.key"), keyPEM, 0o600))
	ok(t, os.WriteFile(filepath.Join(k.dir, "tokens.csv"), []byte(k.token+",admin,admin,system:masters\n"), 0o600))
	k.start(t, "kube-apiserver", "--etcd-servers="+clientURL, "--cert-dir=.", "--secure-port="+strconv.Itoa(k.port),
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
		"--endpoint-reconciler-type=none", // the reconcilers reject a loopback address
		"--token-auth-file=tokens.csv", "--authorization-mode=RBAC", "--service-account-issuer=test",
		"--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key")

	// A ready server can still lack its range of cluster IPs, and reject Services.
	kmstest.Eventually(t, "kube-apiserver accepts a Service", func() error {
		if _, err := k.run("get", "--raw", "/readyz"); err != nil {
			return err
		}
		_, err := k.run("create", "service", "clusterip", "probe", "--tcp=80", "--dry-run=server")
		return err
	})
	return k
}

// start runs a server until the test ends.
func (s *apiServer) start(t *testing.T, name string, args ...string) {
	t.Helper()
	var log bytes.Buffer
	cmd := exec.CommandContext(t.Context(), filepath.Join(s.bin, name), args...)
	cmd.Dir = s.dir
	cmd.Stdout, cmd.Stderr = &log, &log
	ok(t, cmd.Start())
	t.Cleanup(func() {
		err := cmd.Wait()
		if t.Failed() {
			t.Logf("%s (%v) logged:\n%s", name, err, &log)
		}
	})
}

// run runs kubectl, isolated from the user's configuration, and returns its stdout. A warning is an error.
func (s *apiServer) run(args ...string) (string, error) {
	cmd := exec.Command(filepath.Join(s.bin, "kubectl"), args...)
	cmd.Args = append(cmd.Args, "--server=https://"+address(s.port), "--token="+s.token, "--warnings-as-errors",
		"--certificate-authority="+filepath.Join(s.dir, "apiserver.crt"))
	cmd.Env = []string{"HOME=" + s.dir}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("kubectl %s: %w\n%s", strings.Join(args, " "), err, &stderr)
	}
	return string(out), nil
}

func (s *apiServer) do(t *testing.T, args ...string) string {
	t.Helper()
	out, err := s.run(args...)
	ok(t, err)
	return out
}
