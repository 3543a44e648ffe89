package dropin

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestDataDirectoryOfContainer(t *testing.T) {
	const localStack, floci, miniStack = "/var/lib/localstack", "/app/data", "/tmp/ministack-state"
	const dataDir = "/tmp/localstack/data"
	for name, tc := range map[string]struct {
		env, mounts, clusters string
		want, ignored         string
	}{
		"no variable": {mounts: localStack + " " + floci, clusters: floci},
		"no volume":   {env: "PERSISTENCE=1", mounts: "/tmp /app /data", want: localStack},
		"own volume":  {env: "PERSIST_STATE=1", mounts: floci + " " + miniStack, want: miniStack},
		"host":        {env: "PERSISTENCE=1 MERIDIAN_IN_IMAGE=", mounts: floci, clusters: "/data", want: localStack},

		"floci's volume":         {env: "PERSISTENCE=1", mounts: floci, want: floci},
		"floci's volume, mode":   {env: "PERSISTENCE=1 FLOCI_STORAGE_MODE=persistent", mounts: floci, want: floci},
		"floci's volume, tmpfs":  {env: "PERSIST_STATE=1", mounts: "/tmp " + floci, want: floci},
		"floci's path":           {env: "PERSISTENCE=1 FLOCI_STORAGE_PERSISTENT_PATH=/v/a", mounts: "/v", want: "/v/a"},
		"LocalStack's volume":    {env: "FLOCI_STORAGE_MODE=hybrid", mounts: localStack, want: localStack},
		"read-only volume":       {env: "PERSISTENCE=1", mounts: floci + ":ro", want: localStack},
		"local-kms's volume":     {env: "PERSIST_STATE=1 KMS_REGION=eu-west-2", mounts: "/data", want: "/data"},
		"local-kms, no variable": {mounts: "/data", want: "/data"},
		"local-kms, no volume":   {env: "KMS_REGION=eu-west-2"},
		"LocalStack's files":     {env: "SERVICES=kms", mounts: "/data"},
		"local-kms's path":       {env: "KMS_DATA_PATH=/kms", mounts: localStack, clusters: localStack, want: "/kms"},
		"another one's variable": {env: "PERSISTENCE=1 STATE_DIR=/v", mounts: "/v", want: localStack},
		"path beside the volume": {
			env: "PERSIST_STATE=1 STATE_DIR=/app/data2", mounts: floci, want: floci, ignored: "STATE_DIR",
		},

		"DATA_DIR":            {env: "DATA_DIR=" + dataDir, mounts: "/tmp/localstack", want: dataDir},
		"DATA_DIR, no volume": {env: "DATA_DIR=" + dataDir, mounts: "/tmp " + localStack, ignored: "DATA_DIR"},
		"DATA_DIR, host":      {env: "DATA_DIR=/home/a MERIDIAN_IN_IMAGE=", mounts: "/home", ignored: "DATA_DIR"},

		// 1.10.0 stored keys in these two directories, whatever floci's and MiniStack's variables named.
		"cluster at LocalStack's": {
			env: "PERSISTENCE=1 FLOCI_STORAGE_MODE=wal FLOCI_STORAGE_PERSISTENT_PATH=/v", mounts: "/v",
			clusters: localStack, want: localStack, ignored: "FLOCI_STORAGE_PERSISTENT_PATH",
		},
		"cluster at local-kms's": {
			env: "PERSIST_STATE=1 STATE_DIR=/data/state", mounts: "/data",
			clusters: "/data", want: "/data", ignored: "STATE_DIR",
		},
		"cluster at floci's": {env: "PERSISTENCE=1", mounts: localStack + " " + floci, clusters: floci, want: floci},
	} {
		t.Run(name, func(t *testing.T) {
			env := map[string]string{"MERIDIAN_IN_IMAGE": "1"}
			for variable := range strings.FieldsSeq(tc.env) {
				name, value, _ := strings.Cut(variable, "=")
				env[name] = value
				t.Setenv(name, value)
			}
			files := map[string]string{}
			for mount := range strings.FieldsSeq("/ " + tc.mounts) {
				dir, mode, _ := strings.Cut(mount+":rw", ":")
				line := fmt.Sprintf("2 1 8:1 /source %s %.2s,relatime - ext4 /dev/a rw\n", dir, mode)
				files["/proc/self/mountinfo"] += line
				files[dir+"/file"] = ""
			}
			for dir := range strings.FieldsSeq(tc.clusters) {
				files[dir+"/meridian/cluster.json"] = ""
			}

			getenv := func(name string) string { return env[name] }
			got := fullSettings(getenv, writeTree(t, files))
			if dir := strings.TrimSuffix(got.Data, "/meridian"); dir != tc.want {
				t.Errorf("the data is in %q, want %q", dir, tc.want)
			}
			if !slices.Equal(got.Ignored, strings.Fields(tc.ignored)) {
				t.Errorf("ignored %q, want %q", got.Ignored, tc.ignored)
			}

			files["/data/file"] = ""
			if minimal := dataDirectory(getenv, writeTree(t, files), false); minimal != got.Data {
				t.Errorf("the minimal image has its data in %q, and the full one in %q", minimal, got.Data)
			}
		})
	}
}
