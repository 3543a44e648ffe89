package kmstest

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/region/layout"
)

const (
	leaderTimeout      = 30 * time.Second
	leaderPollInterval = 50 * time.Millisecond
)

// Leader waits up to 30 seconds until a majority confirms a Region's leader, and returns its name, such as
// "us-east-1/2". A method that takes a running node also takes "us-east-1/leader" or "us-east-1/follower".
func (k *KMS) Leader(region string) string {
	k.t.Helper()
	leader, _ := k.awaitLeader(region)
	return leader
}

// Followers waits for a leader, and returns the Region's other voters that are running and not isolated.
func (k *KMS) Followers(region string) []string {
	k.t.Helper()
	k.requirePeers(k.status(), region, "Followers")
	_, followers := k.awaitLeader(region)
	return followers
}

// NodeConfig is like [KMS.Config] for requests to one node. They bypass the gateway, so rules, [KMS.Calls] and
// [KMS.CheckConsistency] do not see them.
func (k *KMS) NodeConfig(node string) aws.Config {
	k.t.Helper()
	config := k.Config(layout.RegionOf(node))
	config.BaseEndpoint = aws.String(k.node(node).Endpoint)
	return config
}

// PinnedConfig is like [KMS.Config] for requests that the gateway sends to one node only.
// [KMS.CheckConsistency] judges them.
func (k *KMS) PinnedConfig(node string) aws.Config {
	k.t.Helper()
	config := k.Config(layout.RegionOf(node))
	config.BaseEndpoint = aws.String(k.URL + "/_meridian/nodes/" + k.node(node).Name)
	return config
}

// Kill sends SIGKILL to a node, or to all nodes of a Region.
func (k *KMS) Kill(node string) {
	k.t.Helper()
	k.takeDown("kill", node)
}

// StartNode starts a killed node, and waits until it is ready.
func (k *KMS) StartNode(node string) {
	k.t.Helper()
	k.restart("start", node)
}

// Pause sends SIGSTOP to a node, or to all nodes of a Region.
func (k *KMS) Pause(node string) {
	k.t.Helper()
	k.takeDown("pause", node)
}

// Resume sends SIGCONT to a paused node.
func (k *KMS) Resume(node string) {
	k.t.Helper()
	k.requireProcesses(k.status(), "resume")
	k.restart("resume", node)
}

// Isolate partitions a node from all other nodes, until [KMS.Heal]. Clients can still reach it.
func (k *KMS) Isolate(node string) {
	k.t.Helper()
	name := k.node(node).Name
	status := k.status()
	k.requirePeers(status, layout.RegionOf(name), "Isolate")
	for _, r := range status.Regions {
		k.Partition(name, r.Region)
	}
}

func (k *KMS) takeDown(action, target string) {
	k.t.Helper()
	before := k.status()
	k.requireProcesses(before, action)
	affected, err := k.api.OnNodes(k.t.Context(), action, target)
	OK(k.t, err)

	for _, n := range k.region(before, layout.RegionOf(target)).Nodes {
		if slices.Contains(affected, n.Name) && n.State == view.Running { // an earlier fault is not this test's to end
			k.track(fault{nodeFault, n.Name, func(ctx context.Context) error {
				_, err := k.api.OnNodes(ctx, "start", n.Name) // also resumes
				return err
			}})
		}
	}
}

func (k *KMS) restart(action, target string) {
	k.t.Helper()
	affected, err := k.api.OnNodes(k.t.Context(), action, target)
	OK(k.t, err)
	k.untrack(func(f fault) bool { return f.kind == nodeFault && slices.Contains(affected, f.name) })
}

func (k *KMS) awaitLeader(region string) (leader string, followers []string) {
	k.t.Helper()
	deadline := time.Now().Add(leaderTimeout)
	for time.Now().Before(deadline) {
		if l := k.leadership(region); l.Leader != "" {
			return l.Leader, l.Followers
		}
		time.Sleep(leaderPollInterval)
	}
	k.t.Fatalf("%s has no leader after %v: a majority must be running and connected", region, leaderTimeout)
	return "", nil
}

// leadership asks the server for a Region's leader.
func (k *KMS) leadership(region string) (l controlapi.Leadership) {
	k.t.Helper()
	OK(k.t, k.api.Do(k.t.Context(), http.MethodGet, "/regions/"+url.PathEscape(region)+"/leader", nil, &l))
	return l
}

func (k *KMS) status() *view.Status {
	k.t.Helper()
	status := new(view.Status)
	OK(k.t, k.api.Do(k.t.Context(), http.MethodGet, "/status", nil, status))
	return status
}

func (k *KMS) region(status *view.Status, name string) view.RegionStatus {
	k.t.Helper()
	i := slices.IndexFunc(status.Regions, func(r view.RegionStatus) bool { return r.Region == name })
	if i < 0 {
		k.t.Fatalf("there is no Region %q: see the option kmstest.Regions", name)
	}
	return status.Regions[i]
}

func (k *KMS) node(name string) view.NodeStatus {
	k.t.Helper()
	region := layout.RegionOf(name)
	if noderole.Of(name) != "" {
		name = k.nodeInRole(name)
	}
	nodes := k.region(k.status(), region).Nodes
	i := slices.IndexFunc(nodes, func(n view.NodeStatus) bool { return n.Name == name })
	if i < 0 {
		k.t.Fatalf("there is no node %q: use a name such as %s, and see the option kmstest.Nodes", name, nodes[0].Name)
	}
	return nodes[i]
}

// nodeInRole waits for a leader, and returns the node that a name such as "us-east-1/follower" means.
func (k *KMS) nodeInRole(target string) string {
	k.t.Helper()
	OK(k.t, noderole.CheckSingle(target))
	region := layout.RegionOf(target)
	facts := noderole.Facts{Leader: k.Leader(region)}
	status := k.status()
	if noderole.Of(target) == noderole.Follower {
		k.requirePeers(status, region, target)
	}

	r := k.region(status, region)
	isRunningVoter := map[string]bool{}
	for _, n := range r.Nodes {
		facts.Nodes = append(facts.Nodes, n.Name)
		isRunningVoter[n.Name] = n.State == view.Running && !n.ReadReplica
	}
	facts.IsRunningVoter = func(name string) bool { return isRunningVoter[name] }
	names, err := noderole.Resolve(k.t.Context(), target, facts)
	OK(k.t, err)
	return names[0]
}

func (k *KMS) requireProcesses(status *view.Status, action string) {
	k.t.Helper()
	if status.GatewayPID == status.SupervisorPID {
		k.t.Fatalf("cannot %s a node, because all share one process: use the option kmstest.Nodes(3)", action)
	}
}

func (k *KMS) requirePeers(status *view.Status, region, method string) {
	k.t.Helper()
	if len(k.region(status, region).Nodes) == 1 {
		k.t.Fatalf("%s needs several nodes, but %s has only one: use the option kmstest.Nodes(3)", method, region)
	}
}
