package membership

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/forward"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

const (
	east      = "us-east-1"
	clusterID = "test"
)

func nodeName(number int) string { return layout.NodeName(east, number) }

// fakeCluster is a one-Region cluster with a real data directory, whose nodes serve only the admin
// API, over an in-memory network. It implements Cluster and records every effect as a step.
//
// Real nodes cannot show the order of the steps, or stop a command between two of them. The rejections that
// a real leader sends are tested in leader_test.go.
type fakeCluster struct {
	t       *testing.T
	dir     layout.Dir
	network *memnet.Host
	ring    *keyring.Ring

	mu      sync.Mutex
	members []adminapi.Member       // the Raft configuration
	running map[string]func()       // stops the node, by node ID
	slow    map[string]bool         // names of the nodes that never become ready
	hooks   map[string]func() error // by step; an error makes the step fail
	steps   []string
}

// inCluster runs test in virtual time, on a running Region with the listed nodes. "1 2r 3@127.0.0.3"
// means a voter, a read replica and a voter on another machine. Node N has the ID "id-N".
func inCluster(t *testing.T, nodes string, test func(t *testing.T, c *fakeCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &fakeCluster{
			t: t, dir: layout.Dir(t.TempDir()), network: memnet.New().Host(), ring: newRing(t, clusterID, east),
			running: map[string]func(){}, slow: map[string]bool{}, hooks: map[string]func() error{},
		}
		defer c.shutDown()
		c.create(nodes)
		test(t, c)
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newRing(t *testing.T, cluster, region string) *keyring.Ring {
	ring, err := keyring.New(cluster, region, rand.Reader)
	must(t, err)
	return ring
}

func (c *fakeCluster) create(nodes string) {
	authority, err := trust.Create(c.dir.AuthorityKey())
	must(c.t, err)
	file := &layout.Cluster{Format: layout.Format, ID: clusterID, Host: "127.0.0.1", Port: 4566, Authority: authority}
	public := c.ring.Public()
	region := layout.Region{Name: east, Port: 4576, SigningKey: public.Signing, NKey: public.NKey, Bootstrapped: true}
	for word := range strings.FieldsSeq(nodes) {
		word, host, _ := strings.Cut(word, "@")
		n := PlanNode(file, &region, int(word[0]-'0'), host)
		n.ID, n.ReadReplica = "id-"+word[:1], strings.HasSuffix(word, "r")
		region.Nodes = append(region.Nodes, n)
		c.members = append(c.members, adminapi.Member{ID: n.ID, Addr: n.Internal, Voter: !n.ReadReplica})
	}
	file.Regions = []layout.Region{region}
	must(c.t, layout.WriteCluster(c.dir, file))
	for _, n := range region.Nodes {
		if !n.Remote {
			c.writeNodeDir(n, c.ring)
		}
		must(c.t, c.start(c.dir, n))
	}
}

func (c *fakeCluster) writeNodeDir(n layout.Node, ring *keyring.Ring) {
	d := c.dir.Node(n.Name)
	must(c.t, os.MkdirAll(string(d), 0o700))
	must(c.t, d.Ring().Erase())
	f := layout.NodeFile{Format: layout.Format, ClusterID: clusterID, Region: east, Name: n.Name, ID: n.ID}
	must(c.t, datadir.WriteNode(d, ring, nil, f))
}

func (c *fakeCluster) shutDown() {
	adminapi.Disconnect(c.dir)
	for _, stop := range c.running {
		stop()
	}
	c.network.Kill()
}

func (c *fakeCluster) file() *layout.Cluster {
	file, err := layout.ReadCluster(c.dir)
	if err != nil {
		panic(err) // possibly outside the test's goroutine
	}
	return file
}

func (c *fakeCluster) node(number int) layout.Node {
	n, ok := c.file().Node(nodeName(number))
	if !ok {
		panic("no node " + nodeName(number))
	}
	return *n
}

// edit changes the Region in cluster.json without recording a step.
func (c *fakeCluster) edit(change func(*layout.Region)) {
	file := c.file()
	change(&file.Regions[0])
	must(c.t, layout.WriteCluster(c.dir, file))
}

func (c *fakeCluster) manager() *Manager {
	return &Manager{Dir: c.dir, Layout: c.file(), Cluster: c, Network: c.network, Logf: c.logf}
}

func (c *fakeCluster) logf(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.steps = append(c.steps, "log: "+fmt.Sprintf(format, args...))
}

// step records an effect, but not its immediate repetitions, and returns the result of its hook.
func (c *fakeCluster) step(format string, args ...any) error {
	step := fmt.Sprintf(format, args...)
	c.mu.Lock()
	if len(c.steps) == 0 || c.steps[len(c.steps)-1] != step {
		c.steps = append(c.steps, step)
	}
	hook := c.hooks[step]
	c.mu.Unlock()
	if hook == nil {
		return nil
	}
	return hook()
}

// on sets or, if hook is nil, removes the hook of a step.
func (c *fakeCluster) on(step string, hook func() error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hooks[step] = hook
}

// reject returns a hook that makes the leader respond with an HTTP status. Status 400 ends a command at an exact
// step, as a kill would. A real leader sends it only for an invalid member, which a Manager does not propose.
func reject(status int) func() error {
	return func() error { return &adminapi.ResponseError{Status: status, Reason: http.StatusText(status)} }
}

// once returns a hook that runs hook only the first time.
func once(hook func() error) func() error {
	var first sync.Once
	return func() (err error) {
		first.Do(func() { err = hook() })
		return err
	}
}

// matches reports whether all of text matches pattern, in which * stands for any text.
func matches(pattern, text string) bool {
	return regexp.MustCompile(`(?s)^` + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*") + `$`).MatchString(text)
}

func (c *fakeCluster) takeSteps() (steps []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	steps, c.steps = c.steps, nil
	return steps
}

// wantSteps checks the steps since its last call against one pattern per line.
func (c *fakeCluster) wantSteps(lines string) {
	c.t.Helper()
	var want []string
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		want = append(want, strings.TrimSpace(line))
	}
	if got := c.takeSteps(); !slices.EqualFunc(want, got, matches) {
		c.t.Errorf("got steps\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// wantError checks err's message and, unless kind is nil, its kind.
func wantError(t *testing.T, err, kind error, pattern string) {
	t.Helper()
	if err == nil || !matches(pattern, err.Error()) || (kind != nil && !errors.Is(err, kind)) {
		t.Errorf("got error %v\nwant %s (of kind %v)", err, pattern, kind)
	}
}

func (c *fakeCluster) Reload() (*layout.Cluster, error) { return layout.ReadCluster(c.dir) }

func (c *fakeCluster) Update(change func(*layout.Cluster) error) (*layout.Cluster, error) {
	before, file := c.file(), c.file()
	if err := change(file); err != nil {
		return nil, err
	}
	for _, m := range c.raftMembers() {
		if before.IDAt(m.Addr) == m.ID && file.IDAt(m.Addr) != m.ID {
			c.t.Errorf("member %s left cluster.json before it left the Raft group", m.ID)
		}
	}
	if err := c.step("cluster.json: %s", describe(&file.Regions[0])); err != nil {
		return nil, err
	}
	return file, layout.WriteCluster(c.dir, file)
}

// describe formats a Region's nodes in the notation of inCluster.
func describe(r *layout.Region) string {
	var words []string
	for _, n := range r.Nodes {
		word := path.Base(n.Name)
		if n.ReadReplica {
			word += "r"
		}
		if n.Remote {
			word += "@" + n.Host()
		}
		if n.Name == r.StandIn {
			word += "(stand-in)"
		}
		words = append(words, word)
	}
	for _, slot := range r.Awaited {
		words = append(words, path.Base(slot.Name)+"(awaited)")
	}
	return strings.Join(words, " ")
}

func (c *fakeCluster) PushLayout(context.Context) { _ = c.step("push layout") }

func (c *fakeCluster) SendLayout(_ context.Context, name string) error {
	return c.step("send layout to %s", name)
}

func (c *fakeCluster) CheckPorts(n layout.Node) error { return c.step("check ports of %s", n.Name) }

func (c *fakeCluster) DropFaults(_ context.Context, name string) error {
	return c.step("drop faults of %s", name)
}

func (c *fakeCluster) StartNode(_ context.Context, name string) error {
	if err := c.step("start %s", name); err != nil || process.Node(c.dir, name).Alive() {
		return err
	}
	return c.start(c.dir, c.node(layout.NodeNumber(name)))
}

func (c *fakeCluster) StopEvicted(_ context.Context, name string) error {
	if _, listed := c.file().Node(name); !listed {
		return nil
	}
	c.stop(layout.NodeNumber(name))
	return c.step("stop %s", name)
}

func (c *fakeCluster) stop(numbers ...int) {
	for _, number := range numbers {
		n := c.node(number)
		c.mu.Lock()
		stop := c.running[n.ID]
		delete(c.running, n.ID)
		c.mu.Unlock()
		if stop != nil {
			stop()
		}
		_ = process.Node(c.dir, n.Name).Release()
	}
}

// start runs node n with the credentials in dir.
func (c *fakeCluster) start(dir layout.Dir, n layout.Node) error {
	self, err := trust.Load(dir, c.file(), trust.Name{Role: trust.Node, Node: n.Name, ID: n.ID})
	if err != nil {
		return err
	}
	listener, err := c.network.Listen(n.Internal)
	if err != nil {
		return err
	}
	gate := self.Gate(func(trust.Name) error { return nil })
	hello := forward.Hello{Cluster: clusterID, Region: east, Node: n.Name}
	port := forward.Listen(listener, hello, gate, nil, slog.New(slog.DiscardHandler))
	server := &http.Server{Handler: c.adminAPI(n)}
	go server.Serve(port.Admin())
	c.mu.Lock()
	c.running[n.ID] = func() {
		port.Close()
		server.Close()
	}
	c.mu.Unlock()
	if n.Remote {
		return nil
	}
	return process.Node(c.dir, n.Name).Share()
}

func (c *fakeCluster) adminAPI(n layout.Node) http.Handler {
	mux := http.NewServeMux()
	handle := func(pattern string, serve func(*http.Request) (any, error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			response, err := serve(r)
			if rejection, ok := errors.AsType[*adminapi.ResponseError](err); ok {
				w.WriteHeader(rejection.Status)
				response = map[string]string{"error": rejection.Reason}
			} else if err != nil {
				c.t.Errorf("%s: %v", pattern, err)
			}
			json.NewEncoder(w).Encode(response)
		})
	}
	handle("GET /v1/status", func(*http.Request) (any, error) { return c.status(n), nil })
	handle("GET /v1/members", func(*http.Request) (any, error) { return c.raftMembers(), nil })
	handle("POST /v1/members", func(r *http.Request) (any, error) {
		var m adminapi.Member
		if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
			return nil, err
		}
		return nil, c.addMember(m)
	})
	handle("DELETE /v1/members/{id}", func(r *http.Request) (any, error) {
		isMember := func(m adminapi.Member) bool { return m.ID == r.PathValue("id") }
		if !slices.ContainsFunc(c.raftMembers(), isMember) {
			return nil, nil
		}
		if err := c.step("raft: remove %s", r.PathValue("id")); err != nil {
			return nil, err
		}
		c.dropMember(r.PathValue("id"))
		return nil, nil
	})
	handle("POST /v1/ring", func(*http.Request) (any, error) {
		root, keystore, err := c.ring.Files(nil, rand.Reader)
		names := layout.NodeDir("").Ring()
		return layout.Files{names.Root: root, names.Keystore: keystore}, err
	})
	return mux
}

// status makes the first running voter the leader, provided that a majority of the voters is running.
func (c *fakeCluster) status(n layout.Node) adminapi.Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	var up, down []string
	for _, m := range c.members {
		if m.Voter && c.running[m.ID] != nil {
			up = append(up, m.ID)
		} else if m.Voter {
			down = append(down, m.ID)
		}
	}
	s := adminapi.Status{ClusterID: clusterID, Name: n.Name, ID: n.ID}
	if len(up) <= len(down) {
		return s
	}
	if up[0] == n.ID {
		s.Role = adminapi.Leader
	}
	s.Ready = !c.slow[n.Name] && slices.ContainsFunc(c.members, func(m adminapi.Member) bool { return m.ID == n.ID })
	return s
}

func (c *fakeCluster) setSlow(number int, slow bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.slow[nodeName(number)] = slow
}

func (c *fakeCluster) raftMembers() []adminapi.Member {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.members)
}

func (c *fakeCluster) dropMember(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.members = slices.DeleteFunc(c.members, func(m adminapi.Member) bool { return m.ID == id })
}

func (c *fakeCluster) addMember(m adminapi.Member) error {
	nodes := c.file().Regions[0].Nodes
	i := slices.IndexFunc(nodes, func(n layout.Node) bool { return n.ID == m.ID && n.Internal == m.Addr })
	if i < 0 {
		return fmt.Errorf("%+v is not in cluster.json", m)
	}
	verb := "add"
	if m.Voter {
		verb = "promote"
	}
	if err := c.step("raft: %s %s", verb, nodes[i].Name); err != nil {
		return err
	}
	c.dropMember(m.ID)
	c.mu.Lock()
	c.members = append(c.members, m)
	c.mu.Unlock()
	if nodes[i].Remote {
		return nil
	}
	d := c.dir.Node(nodes[i].Name)
	f, err := layout.ReadNode(d)
	f.Joining = false // as a node does when its log shows its membership
	return errors.Join(err, layout.WriteNode(d, f))
}

// wantRegionRing checks that d holds the Region's key ring.
func (c *fakeCluster) wantRegionRing(d layout.NodeDir) {
	c.t.Helper()
	ring, err := datadir.OpenRing(d)
	must(c.t, err)
	if ring.Public().NKey != c.ring.Public().NKey {
		c.t.Errorf("%s holds another key ring", d)
	}
}

// wantUnlocked checks that no command left the Region's lock or a staged key ring behind.
func (c *fakeCluster) wantUnlocked() {
	c.t.Helper()
	if datadir.Exists(datadir.NodeStaging(c.dir, east)) {
		c.t.Error("a staged node directory was left behind")
	}
	c.lock()()
}

// lock takes the Region's lock, as another command would.
func (c *fakeCluster) lock() (unlock func()) {
	c.t.Helper()
	unlock, err := c.manager().tryLockRegion(east)
	must(c.t, err)
	return unlock
}
