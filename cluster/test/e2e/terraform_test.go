package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/customstore/hsm"
	"github.com/meridian-kms/meridian/region/customstore/xksproxy"
	"github.com/meridian-kms/meridian/region/layout"
)

// TestTerraform applies testdata/terraform/main.tf with the real Terraform and AWS provider, using
// no skip_* arguments and an assumed role in one Region. The plan after each apply must be empty,
// which detects values that the service stores in a different form. MERIDIAN_TERRAFORM_PLUGINS
// names a filesystem mirror containing hashicorp/aws. Run it with `make programs`.
func TestTerraform(t *testing.T) {
	skipIfShort(t)
	plugins := terraformPlugins(t)
	t.Parallel() // the provider mostly sleeps between its checks for eventual consistency
	for _, lag := range []string{"instant", "aws-like"} {
		t.Run(lag, func(t *testing.T) {
			if lag != "instant" {
				sizetest.OnRequest(t, "programs SIZE=long")
			}
			t.Parallel()
			terraformLifecycle(t, plugins, lag)
		})
	}
}

// TestTerraformGuide applies the configuration in docs/stack.md that has the endpoints in its provider block.
// The page's other configuration is an example, which package manual runs.
func TestTerraformGuide(t *testing.T) {
	skipIfShort(t)
	plugins := terraformPlugins(t)
	t.Parallel()
	page, err := os.ReadFile("../../../docs/stack.md")
	ok(t, err)
	_, module, _ := strings.Cut(string(page), "## Configure the provider")
	_, module, _ = strings.Cut(module, "```hcl\n")
	module, _, _ = strings.Cut(module, "```")
	const endpoint = "http://127.0.0.1:4566"
	if strings.Count(module, endpoint) != 2 { // otherwise the provider would call AWS
		t.Fatalf("want %s as the endpoint of KMS and STS:\n%s", endpoint, module)
	}
	s := serve(t)
	tf := newTerraformModule(t, &s.cluster, plugins,
		[]byte(strings.ReplaceAll(module, endpoint, "http://"+s.gatewayAddr())))
	tf.do(t, "init")
	tf.do(t, "apply", "-auto-approve")
	tf.requireEmptyPlan(t)
	keys, err := s.client(east).ListKeys(t.Context(), &kms.ListKeysInput{})
	ok(t, err)
	if len(keys.Keys) != 1 {
		t.Errorf("%s has %d keys, want 1", east, len(keys.Keys))
	}
}

const (
	foreignKeyID = "1234abcd-12ab-34cd-56ef-1234567890ab"
	foreignState = `{"version": 4, "serial": 1, "lineage": "l", "resources": [{
		"mode": "managed", "type": "aws_kms_key", "name": "orders",
		"provider": "provider[\"registry.terraform.io/hashicorp/aws\"]",
		"instances": [{"attributes": {"id": "` + foreignKeyID + `"}}]}]}`
)

// TestTerraformForgetsOnlyMeridiansKeys applies a module whose local state has a key of AWS, and follows the refusal's
// advice. The new workspace then outlives its in-memory keys.
func TestTerraformForgetsOnlyMeridiansKeys(t *testing.T) {
	skipIfShort(t)
	plugins := terraformPlugins(t)
	t.Parallel()
	s := serve(t)
	tf := newTerraformModule(t, &s.cluster, plugins, []byte(`resource "aws_kms_key" "orders" {}`))
	tf.env = append(tf.env, "AWS_ENDPOINT_URL=http://"+s.gatewayAddr(), "AWS_REGION="+east,
		"AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test")
	stateFile := filepath.Join(tf.dir, "terraform.tfstate")
	ok(t, os.WriteFile(stateFile, []byte(foreignState), 0o600))
	tf.do(t, "init")

	for _, command := range []string{"apply", "destroy"} {
		out, err := tf.run(t, command, "-auto-approve")
		if err == nil || !strings.Contains(string(out), "terraform workspace new") {
			t.Errorf("terraform %s returned %v, want the advice of another workspace:\n%s", command, err, out)
		}
		state, err := os.ReadFile(stateFile)
		ok(t, err)
		if !strings.Contains(string(state), foreignKeyID) {
			t.Fatalf("terraform %s has forgotten the key:\n%s", command, state)
		}
	}

	tf.do(t, "workspace", "new", "meridian")
	tf.do(t, "apply", "-auto-approve")
	restarted := serve(t)
	tf.env = append(tf.env, "AWS_ENDPOINT_URL=http://"+restarted.gatewayAddr())
	tf.do(t, "apply", "-auto-approve")
	keys, err := restarted.client(east).ListKeys(t.Context(), &kms.ListKeysInput{})
	ok(t, err)
	if len(keys.Keys) != 1 {
		t.Errorf("the restarted server has %d keys, want 1", len(keys.Keys))
	}
}

// TestTerraformKeepsRemoteState runs explore and chaos on a module whose state has a key of another server, in a
// backend without workspaces.
func TestTerraformKeepsRemoteState(t *testing.T) {
	skipIfShort(t)
	plugins := terraformPlugins(t)
	t.Parallel()
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("Terraform has changed the state with a %s request", r.Method)
		}
		io.WriteString(w, foreignState)
	}))
	defer backend.Close()
	c := start(t, []string{east}, 1)
	module := "terraform {\n" + `backend "http" { address = "` + backend.URL + `" }` + "\n}\n" +
		`resource "aws_kms_key" "orders" {}`
	tf := newTerraformModule(t, c, plugins, []byte(module))
	tf.do(t, "init")
	ok(t, os.WriteFile(filepath.Join(tf.dir, "Makefile"), []byte("apply:\n\tterraform apply -auto-approve\n"), 0o600))
	wantRejected := func(code int, cause string, args ...string) {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Dir, cmd.Env = tf.dir, tf.env
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), cause) {
			t.Errorf("%v: got %v, want exit code %d and %s:\n%s", args, err, code, cause, out)
		}
	}

	wantRejected(3, "workspaces not supported", "explore", "--", "make", "apply")
	wantRejected(2, foreignKeyID, "explore", "--only", "short-page", "--", "make", "apply", "TF_WORKSPACE=default")
	wantRejected(2, foreignKeyID, "chaos", "--for", "5s", "--running", "--data", c.data, "--", "make", "apply")
}

// TestTerraformWorkspaces runs whole searches beside the user's states. The module needs no provider, whose start
// would take most of the time. Its one resource logs the workspace, so a run that finds an earlier state logs nothing.
func TestTerraformWorkspaces(t *testing.T) {
	skipIfShort(t)
	plugins := terraformPlugins(t)
	sizetest.Needs(t, "curl")
	t.Parallel()
	const module = `resource "terraform_data" "keys" {
  provisioner "local-exec" {
    command = <<-END
      echo ${terraform.workspace} >>applied
      curl -sS --max-time 1 --aws-sigv4 aws:amz:us-east-1:kms --user test:test -d {} "$AWS_ENDPOINT_URL" \
        -H 'X-Amz-Target: TrentService.ListKeys' -H 'Content-Type: application/x-amz-json-1.1' || true
    END
  }
}`
	c := start(t, []string{east}, 1)
	tf := newTerraformModule(t, c, plugins, []byte(module))
	tf.env = append(tf.env, "AWS_ENDPOINT_URL=http://127.0.0.1:1", "TF_WORKSPACE=prod")
	tf.do(t, "apply", "-auto-approve")
	usersState := filepath.Join(tf.dir, "terraform.tfstate.d/prod/terraform.tfstate")
	before, err := os.ReadFile(usersState)
	ok(t, err)

	// applied returns the workspace of each run that began with an empty state.
	applied := func(args ...string) []string {
		t.Helper()
		log := filepath.Join(tf.dir, "applied")
		ok(t, os.WriteFile(log, nil, 0o600))
		cmd := exec.CommandContext(t.Context(), program, append(args, "terraform", "apply", "-auto-approve")...)
		cmd.Dir, cmd.Env = tf.dir, tf.env
		out, err := cmd.CombinedOutput()
		t.Logf("%v: %v\n%s", args, err, out)
		text, err := os.ReadFile(log)
		ok(t, err)
		return strings.Fields(string(text))
	}

	own := applied("explore", "--")
	if distinct := slices.Compact(slices.Sorted(slices.Values(own))); len(own) < 3 || len(distinct) != len(own) {
		t.Errorf("explore used the workspaces %v, want a new one for each of several runs", own)
	}
	chaos := []string{"chaos", "--for", "1s", "--fault", "0s throttle us-east-1 for 1s"}
	if got := applied(slices.Concat(chaos, []string{"--regions", east, "--nodes", "1", "--"})...); len(got) == 0 {
		t.Error("chaos used the user's state")
	}
	if left, _ := filepath.Glob(filepath.Join(tf.dir, "terraform.tfstate.d/*")); len(left) != 1 {
		t.Errorf("the module has the workspaces %v, want only the user's", left)
	}

	// A module that needs a certain name selects it, and clears its state.
	named := applied("explore", "--setup", "rm -rf terraform.tfstate.d/test", "--", "env", "TF_WORKSPACE=test")
	if want := slices.Repeat([]string{"test"}, len(own)); !slices.Equal(named, want) {
		t.Errorf("explore used the workspaces %v, want %v", named, want)
	}
	after, err := os.ReadFile(usersState)
	ok(t, err)
	if string(after) != string(before) {
		t.Errorf("the user's state has changed:\n%s", after)
	}

	tf.env = append(tf.env, "TF_WORKSPACE=local")
	got := applied(slices.Concat(chaos, []string{"--running", "--data", c.data, "--"})...)
	if !slices.Equal(got, []string{"local"}) {
		t.Errorf("chaos --running used the workspaces %v, want the user's", got)
	}
}

func terraformPlugins(t *testing.T) string {
	t.Helper()
	plugins := os.Getenv("MERIDIAN_TERRAFORM_PLUGINS")
	if plugins == "" {
		t.Skip("needs Terraform and its AWS provider, which `make programs` installs with micromamba")
	}
	return plugins
}

// TestTerraformKeyStores creates, updates and destroys each kind of custom key store with
// testdata/terraform/keystores.tf.
func TestTerraformKeyStores(t *testing.T) {
	skipIfShort(t)
	plugins := terraformPlugins(t)
	t.Parallel()
	const host, password = "terraform.example.com", "a password of kmsuser"
	c := startWithIdentity(t, "testdata/terraform/identity.yaml", "instant")
	c.startProxy(t, host)
	settings, err := xksproxy.Read(layout.Dir(c.data).XKSProxy(host))
	ok(t, err)
	hsms, err := hsm.Create(layout.Dir(c.data).HSMs(), east, "", password, 2)
	ok(t, err)
	tf := newTerraform(t, c, plugins, "keystores.tf")
	variables, err := json.Marshal(map[string]map[string]string{
		"proxy":   {"id": settings.Credentials[0].AccessKeyID, "secret": settings.Credentials[0].Secret},
		"cluster": {"id": hsms.ID, "anchor": hsms.TrustAnchor, "password": password},
	})
	ok(t, err)
	ok(t, os.WriteFile(filepath.Join(tf.dir, "terraform.tfvars.json"), variables, 0o600))
	tf.do(t, "init")
	tf.do(t, "apply", "-auto-approve")
	tf.requireEmptyPlan(t)
	created := tf.outputs(t)
	tf.do(t, "apply", "-auto-approve", "-var", "changed=true")
	tf.requireEmptyPlan(t, "-var", "changed=true")
	if now := tf.outputs(t); !maps.Equal(created, now) {
		t.Errorf("a change made other stores: %v, then %v", created, now)
	}
	tf.do(t, "destroy", "-auto-approve")
	alice := c.defaultClient(east).As("AKIAALICEEXAMPLE0001", "alices-secret-for-tests")
	left, err := alice.DescribeCustomKeyStores(t.Context(), &kms.DescribeCustomKeyStoresInput{})
	ok(t, err)
	if len(left.CustomKeyStores) != 0 {
		t.Errorf("after destroy there are %d stores", len(left.CustomKeyStores))
	}
}

func terraformLifecycle(t *testing.T, plugins, lag string) {
	c := startWithIdentity(t, "testdata/terraform/identity.yaml", lag)
	tf := newTerraform(t, c, plugins, "main.tf")
	tf.do(t, "init")

	tf.do(t, "apply", "-auto-approve")
	out := tf.outputs(t)
	if out["east"] != "arn:aws:iam::111122223333:user/alice" || out["west"] != "111122223333" {
		t.Errorf("the callers are %s and of account %s", out["east"], out["west"])
	}
	if out["hello"] != "hello" || out["target"] != out["primary"] {
		t.Errorf("after the first apply: %v", out)
	}
	tf.requireEmptyPlan(t)

	tf.do(t, "apply", "-auto-approve", "-var", "changed=true")
	if out := tf.outputs(t); out["target"] != out["imported"] {
		t.Errorf("the alias was moved to %s, and leads to %s", out["imported"], out["target"])
	}
	tf.requireEmptyPlan(t, "-var", "changed=true")

	tf.do(t, "state", "rm", "aws_kms_alias.billing", "aws_kms_grant.app")
	tf.do(t, "import", "-var", "changed=true", "aws_kms_alias.billing", "alias/billing")
	tf.do(t, "destroy", "-auto-approve", "-var", "changed=true")
	alice := c.defaultClient(east).As("AKIAALICEEXAMPLE0001", "alices-secret-for-tests")
	m, err := alice.Describe(out["primary"])
	ok(t, err)
	if m.KeyState != types.KeyStatePendingDeletion && m.KeyState != types.KeyStatePendingReplicaDeletion {
		t.Errorf("after destroy the primary is %s", m.KeyState)
	}
}

// startWithIdentity starts a two-Region cluster with an identity file and a lag profile (configured
// replication delays). Each Region has one node, so that the provider's CPU use cannot cause an election.
func startWithIdentity(t *testing.T, identity, lag string) *cluster {
	t.Helper()
	return start(t, []string{east, west}, 1, "--identity", identity, "--lag", lag)
}

// terraform is a Terraform working directory and the environment to run it in.
type terraform struct {
	dir string
	env []string
}

func newTerraform(t *testing.T, c *cluster, plugins, file string) *terraform {
	t.Helper()
	main, err := os.ReadFile(filepath.Join("testdata/terraform", file))
	ok(t, err)
	return newTerraformModule(t, c, plugins, main)
}

// newTerraformModule returns a working directory whose main.tf has the contents main.
func newTerraformModule(t *testing.T, c *cluster, plugins string, main []byte) *terraform {
	t.Helper()
	tf := &terraform{dir: t.TempDir()}
	ok(t, os.WriteFile(filepath.Join(tf.dir, "main.tf"), main, 0o600))
	config := filepath.Join(tf.dir, "config.tfrc")
	ok(t, os.WriteFile(config, []byte("provider_installation {\n  filesystem_mirror {\n    path = "+strconv.Quote(plugins)+"\n  }\n}\n"), 0o600))
	tf.env = append(cleanEnv(), "TF_CLI_CONFIG_FILE="+config, "TF_VAR_endpoint=http://"+c.gatewayAddr(),
		"TF_INPUT=0", "NO_COLOR=1", "TF_CLI_ARGS=-no-color", "CHECKPOINT_DISABLE=1",
		"AWS_EC2_METADATA_DISABLED=true", "AWS_CONFIG_FILE=/dev/null", "AWS_SHARED_CREDENTIALS_FILE=/dev/null",
		// Only requests to loopback bypass this closed proxy, so a module that omits an endpoint cannot reach AWS.
		"HTTPS_PROXY=http://127.0.0.1:1", "HTTP_PROXY=http://127.0.0.1:1", "NO_PROXY=localhost",
		"GOGC=400") // halves the time in which each command loads the provider's schema
	return tf
}

func (tf *terraform) run(t *testing.T, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "terraform", args...)
	cmd.Dir, cmd.Env = tf.dir, tf.env
	return cmd.CombinedOutput()
}

func (tf *terraform) do(t *testing.T, args ...string) {
	t.Helper()
	began := time.Now()
	if out, err := tf.run(t, args...); err != nil {
		t.Fatalf("terraform %v: %v\n%s", args, err, out)
	}
	t.Logf("terraform %v: %s", args, time.Since(began).Round(time.Second))
}

// requireEmptyPlan fails the test if `terraform plan` reports any change.
func (tf *terraform) requireEmptyPlan(t *testing.T, args ...string) {
	t.Helper()
	out, err := tf.run(t, append([]string{"plan", "-detailed-exitcode", "-no-color"}, args...)...)
	var ended *exec.ExitError
	if errors.As(err, &ended) && ended.ExitCode() == 2 {
		t.Fatalf("a plan after the apply wants to change something:\n%s", out)
	}
	if err != nil {
		t.Fatalf("terraform plan: %v\n%s", err, out)
	}
}

func (tf *terraform) outputs(t *testing.T) map[string]string {
	t.Helper()
	text, err := tf.run(t, "output", "-json")
	ok(t, err)
	var all map[string]struct{ Value string }
	ok(t, json.Unmarshal(text, &all))
	values := make(map[string]string, len(all))
	for name, v := range all {
		values[name] = v.Value
	}
	return values
}
