package cli

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestCommandFindsItsProject(t *testing.T) {
	project, err := filepath.EvalSymlinks(t.TempDir())
	kmstest.OK(t, err)
	data, otherData := filepath.Join(project, process.DefaultDataDir), filepath.Join(t.TempDir(), "other")
	own := serveInProcess(t, "--data", data, "--regions", "us-east-1")
	other := serveInProcess(t, "--data", otherData, "--regions", "us-east-1")
	src := filepath.Join(project, "app", "src")
	kmstest.OK(t, os.MkdirAll(src, 0o700))
	t.Chdir(src)
	naming := func(url string) map[string]string { return map[string]string{"AWS_ENDPOINT_URL_KMS": url} }

	runBelow(src, nil, "status").want(t, 0, "\ndata     "+data+"\n")
	runBelow(src, naming(other), "status").want(t, 0, clusterID(t, otherData))
	runBelow(src, naming(noServer), "status").want(t, 0, "using the cluster in "+data)

	runBelow(src, naming(other), "clock", "advance", "1d").want(t, 2, "Add --data "+data+" or --endpoint "+other)
	runBelow(src, naming(noServer), "clock", "advance", "1d").want(t, 2, "add --data "+data)
	runBelow(src, naming(noServer), "clock", "advance", "1d", "--data", data).want(t, 0, "1d ahead")
	runBelow(src, naming(own), "rule", "add", "throttle").want(t, 0, "r1")
	runBelow(src, nil, "rule", "add", "outage").want(t, 0, "r2")
	runBelow(src, nil, "status").want(t, 0, "--data "+data+" rule remove r2")

	// The other tests run in a subdirectory of the clone, whose cluster they must not find.
	runWithEnv(naming(noServer), "status").want(t, 1, "no cluster in "+src)

	runBelow(src, naming(noServer), "down", "--purge").want(t, 0, "another cluster is running in "+data)

	// A server in the foreground that no variable names may be a test's.
	here := serveInProcess(t, "--regions", "us-east-1")
	runBelow(src, nil, "clock", "advance", "1d").want(t, 2, "a server was started in this directory")
	runBelow(src, naming(here), "clock", "advance", "3d").want(t, 0, "3d ahead")

	// The nearest cluster is the project's, even if it is stopped.
	nearest := layout.Dir(filepath.Join(project, "app", process.DefaultDataDir))
	kmstest.OK(t, os.Mkdir(string(nearest), 0o700))
	kmstest.OK(t, os.WriteFile(nearest.ClusterFile(), []byte("{}"), 0o600))
	runBelow(src, naming(noServer), "status").want(t, 1, nearest.ClusterFile())
}

func TestCommandIgnoresAnotherUsersProject(t *testing.T) {
	project, err := filepath.EvalSymlinks(t.TempDir())
	kmstest.OK(t, err)
	data, src := filepath.Join(project, process.DefaultDataDir), filepath.Join(project, "src")
	serveInProcess(t, "--data", data, "--regions", "us-east-1")
	kmstest.OK(t, os.Mkdir(src, 0o700))
	t.Chdir(src)
	env := map[string]string{"AWS_ENDPOINT_URL_KMS": noServer}
	runBelow(src, env, "status").want(t, 0, "using the cluster in "+data)

	if err := os.Chown(data, os.Geteuid()+1, -1); err != nil {
		t.Skipf("needs root's privileges to give a directory to another user: %v", err)
	}
	runBelow(src, env, "status").want(t, 1, "no cluster in "+src)
	kmstest.OK(t, os.Chown(data, os.Geteuid(), -1))
}
