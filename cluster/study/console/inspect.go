package console

import (
	"cmp"
	"context"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/study/console/page"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

const (
	// inspectPath is an alternative URL of the page. The scripts of the views that need a real
	// cluster are below it, and their API is below inspectPath + "/api".
	inspectPath = Path + "inspect"
	// pageSize is the number of rows in one page of any list.
	pageSize = 50
	// inspectTimeout limits one API request. Reading a key's past state replays the event log.
	inspectTimeout = 2 * time.Minute
	// nodeTimeout limits a query that a node answers from memory.
	nodeTimeout = 5 * time.Second
)

// inspectFiles is separate from page.Files, because the static site has no nodes to inspect.
//
//go:embed page/inspect
var inspectFiles embed.FS

// inspectRequest is an authorized API request with the cluster that it reads.
type inspectRequest struct {
	*http.Request
	query   url.Values
	console *console
	cluster *client.Client
	page    int // zero-based
}

// handleInspector registers the inspector, which shows a cluster's Raft nodes, event logs,
// replication messages, stored keys and client requests.
func (c *console) handleInspector(mux *http.ServeMux) {
	files, _ := fs.Sub(inspectFiles, "page") // fails only for an invalid directory name
	mux.Handle("GET "+inspectPath+"/", http.StripPrefix(Path, http.FileServerFS(files)))
	mux.HandleFunc("GET "+inspectPath, servePage)
	mux.HandleFunc("GET "+inspectPath+"/{$}", servePage)
	events := &eventCaches{all: eventCache{window: indexedRecords}}
	c.logs.events = eventCache{window: viewRecords, maxEvents: viewEvents}
	for route, serve := range map[string]func(inspectRequest) (any, error){
		"GET regions":        listRegions,
		"GET nodes":          listNodes,
		"GET logs":           c.getLessonLogs,
		"GET events":         events.serve((*eventCache).listEvents),
		"GET sequence":       events.all.getSequence,
		"GET record":         events.all.getRecord,
		"GET messages":       events.serve((*eventCache).listMessages),
		"GET keys":           c.keys.listKeys,
		"GET key-ids":        c.keys.listMultiRegionIDs,
		"GET key":            getKey,
		"GET requests":       listRequests,
		"POST fail-again":    failAgain,
		"GET audit":          getAudit,
		"GET state":          getState,
		"GET explain":        forwardTo("/explain"),
		"GET rules":          forwardTo("/rules"),
		"POST rules":         forwardTo("/rules"),
		"DELETE rules/{id}":  forwardTo("/rules"),
		"GET faults":         listFaults,
		"DELETE faults/{id}": forwardTo("/faults"),
		"POST slow-motion":   c.switchSlowMotion,
		"DELETE slow-motion": c.switchSlowMotion,
	} {
		method, name, _ := strings.Cut(route, " ")
		mux.HandleFunc(method+" "+inspectPath+"/api/"+name, c.authorize(func(w http.ResponseWriter, r *http.Request) {
			ctx, cancel := context.WithTimeout(r.Context(), inspectTimeout)
			defer cancel()
			r = r.WithContext(ctx)
			r.Body = http.MaxBytesReader(w, r.Body, page.MaxBody)
			result, err := c.inspect(r, serve)
			if err != nil {
				writeHandlerError(w, err)
				return
			}
			writeJSON(w, http.StatusOK, result)
		}))
	}
}

func (c *console) inspect(r *http.Request, serve func(inspectRequest) (any, error)) (any, error) {
	cl, err := client.Open(string(c.dir), func(string, ...any) {})
	if err != nil {
		return nil, err
	}
	req := inspectRequest{Request: r, query: r.URL.Query(), console: c, cluster: cl}
	text := req.query.Get("page")
	number, err := strconv.ParseUint(cmp.Or(text, "1"), 10, 24)
	if err != nil || number == 0 {
		return nil, page.BadRequestError(fmt.Sprintf("page must be a positive number, not %.40q", text))
	}
	req.page = int(number) - 1
	if region := req.query.Get("region"); region != "" {
		if _, err := cl.Region(region); err != nil {
			return nil, err
		}
	}
	return serve(req)
}

// seq parses the query parameter that selects an event log record.
func (r inspectRequest) seq() (uint64, error) {
	region, text := r.query.Get("region"), r.query.Get("seq")
	seq, err := strconv.ParseUint(text, 10, 64)
	if err != nil || seq == 0 || region == "" {
		const rule = "a log record is selected by a Region and a positive sequence number"
		return 0, page.BadRequestError(fmt.Sprintf("%s, not %.40q", rule, region+"/"+text))
	}
	return seq, nil
}

// keyFilter returns the "key" parameter in lower case. An ARN or a name such as "key 77e2" is reduced to its part of a
// key ID or alias.
func (r inspectRequest) keyFilter() string {
	key := strings.ToLower(strings.TrimSpace(r.query.Get("key")))
	if _, name, ok := strings.Cut(key, ":alias/"); ok {
		return "alias/" + name
	}
	if _, id, ok := strings.Cut(key, ":key/"); ok {
		return id
	}
	if word, id, ok := strings.Cut(key, " "); ok && word == "key" {
		start, _, _ := strings.Cut(id, "…")
		return strings.TrimSpace(start)
	}
	return key
}

// keyIDFilter is keyFilter for lists whose rows have only key IDs. It also selects the keys with a matching alias.
func (r inspectRequest) keyIDFilter() (selects func(id string) bool) {
	filter := r.keyFilter()
	named := map[string]bool{}
	if filter != "" && !arn.ValidKeyID(filter) {
		for _, row := range r.console.keys.current(r.Context(), r.cluster).Rows {
			named[row.Key] = named[row.Key] || hasName(row, filter)
		}
	}
	return func(id string) bool { return named[id] || containsFold(id, filter) }
}

// hasName reports whether a key's ID or one of its aliases contains filter, ignoring case. The overview joins several
// aliases with commas, so filter may be such a list.
func hasName(row view.KeyRow, filter string) bool {
	names := []string{row.Key}
	for _, m := range row.Members {
		if m != nil {
			names = append(names, m.Aliases...)
		}
	}
	first, _, _ := strings.Cut(filter, ",")
	return containsFold(strings.Join(names, "\n"), first)
}

// listPage is one page of a filtered list.
type listPage[T any] struct {
	Rows   []T `json:"rows"`
	Offset int `json:"offset"` // number of matching rows before this page
	Total  int `json:"total"`  // number of matching rows on all pages
}

func newListPage[T any](page int) listPage[T] {
	return listPage[T]{Rows: []T{}, Offset: page * pageSize}
}

// add counts a matching row, and keeps it if it belongs on the page.
func (p *listPage[T]) add(row T) {
	if p.Total >= p.Offset && len(p.Rows) < pageSize {
		p.Rows = append(p.Rows, row)
	}
	p.Total++
}

func listRegions(r inspectRequest) (any, error) { return r.cluster.Layout.Names(), nil }

// raftNode is a node's own view of its Raft state. If it does not respond, its role and its progress
// are zero.
type raftNode struct {
	Name    string `json:"name"`
	State   string `json:"state"`
	Role    string `json:"role"` // as in `meridian status`
	Term    uint64 `json:"term"`
	Commit  uint64 `json:"commit"`
	Applied uint64 `json:"applied"`
	Seq     uint64 `json:"seq"`
	// Shared reports that the node shares its process with the others, and so cannot be paused.
	Shared      bool `json:"shared,omitempty"`
	ReadReplica bool `json:"readReplica,omitempty"`
	// PartitionedFrom lists the Region's other nodes from which an injected partition separates this one, in at least
	// one direction. It comes from the cluster's faults, not from the node.
	PartitionedFrom []string `json:"cutFrom,omitempty"`
	// Isolated reports that partitions block both directions between this node and each of the others.
	Isolated bool `json:"isolated,omitempty"`

	progress nodeProgress
}

// nodeProgress is the rest of a node's status that tells a logWatcher to read the node's log again.
type nodeProgress struct {
	startedAt           int64
	lastIndex, lastTerm uint64
	leader              string // as far as the node knows
}

type raftGroup struct {
	Region string     `json:"region"`
	Leader string     `json:"leader"` // empty during an election
	Nodes  []raftNode `json:"nodes"`
}

func listNodes(r inspectRequest) (any, error) {
	faults, err := r.cluster.Faults()
	if err != nil {
		return nil, err
	}
	return raftGroups(r, faults), nil
}

// raftGroups queries the nodes of all Regions concurrently.
func raftGroups(r inspectRequest, faults []fault.Rule) []raftGroup {
	groups := make([]raftGroup, len(r.cluster.Layout.Regions))
	var wg sync.WaitGroup
	for i, region := range r.cluster.Layout.Regions {
		wg.Go(func() {
			groups[i] = raftGroupOf(r.Context(), r.cluster, region)
			groups[i].markPartitions(faults)
		})
	}
	wg.Wait()
	return groups
}

// markPartitions sets PartitionedFrom and Isolated for each node.
func (g *raftGroup) markPartitions(faults []fault.Rule) {
	for i := range g.Nodes {
		n := &g.Nodes[i]
		n.Isolated = len(g.Nodes) > 1
		for _, peer := range g.Nodes {
			if peer.Name == n.Name {
				continue
			}
			outgoing, incoming := partitioned(faults, n.Name, peer.Name), partitioned(faults, peer.Name, n.Name)
			if outgoing || incoming {
				n.PartitionedFrom = append(n.PartitionedFrom, peer.Name)
			}
			n.Isolated = n.Isolated && outgoing && incoming
		}
	}
}

// roleOf returns a node's role as `meridian status` shows it, given the leader with the highest term.
func roleOf(n layout.Node, reported, leader string) string {
	switch {
	case reported == adminapi.Leader && n.Name != leader: // deposed, but it has not seen the newer term yet
		return adminapi.Follower
	case reported == adminapi.Nonvoter && n.ReadReplica:
		return view.ReadReplica
	}
	return reported
}

// raftGroupOf returns the leader of a Region and the state and Raft progress of each node. It does not
// query paused processes, because waiting for their timeout would hide the election that follows a
// pause.
func raftGroupOf(ctx context.Context, c *client.Client, region layout.Region) raftGroup {
	group, toQuery := raftGroup{Region: region.Name}, layout.Region{Name: region.Name}
	for _, n := range region.Nodes {
		state := view.Silent // until the node responds
		shared := false
		if !n.Remote {
			p, ok := process.Node(c.Dir, n.Name).Find()
			shared = p.WholeCluster
			if !ok {
				state = view.Stopped
			} else if p.Paused {
				state = view.Paused
			}
		}
		if state == view.Silent {
			toQuery.Nodes = append(toQuery.Nodes, n)
		}
		node := raftNode{Name: n.Name, State: state, Shared: shared, ReadReplica: n.ReadReplica}
		group.Nodes = append(group.Nodes, node)
	}
	statuses := c.Statuses(ctx, &toQuery)
	group.Leader, _ = client.LeaderOf(statuses)
	for i, n := range group.Nodes {
		s, responded := statuses[n.Name]
		switch {
		case s.Paused: // a remote node reports this itself
			group.Nodes[i].State = view.Paused
		case responded:
			n.State = view.Running
			n.Role = roleOf(region.Nodes[i], s.Role, group.Leader)
			n.Term = s.Term
			n.Commit = s.CommitIndex
			n.Applied = s.AppliedIndex
			n.Seq = s.Seq
			n.progress = nodeProgress{s.StartedAt, s.LastIndex, s.LastTerm, s.Leader}
			group.Nodes[i] = n
		}
	}
	return group
}

// connect returns an admin client for the Region's leader, or else for its most advanced node, and
// the sequence number of that node's last record.
func connect(ctx context.Context, c *client.Client, region layout.Region) (*adminapi.Client, uint64, error) {
	group := raftGroupOf(ctx, c, region)
	var best *raftNode
	for i, n := range group.Nodes {
		mostAdvanced := n.State == view.Running && (best == nil || n.Seq > best.Seq)
		if n.Name == group.Leader || (group.Leader == "" && mostAdvanced) {
			best = &group.Nodes[i]
		}
	}
	if best == nil {
		return nil, 0, fmt.Errorf("no node of %s is responding", region.Name)
	}
	node, err := adminapi.Connect(c.Network, c.Dir, best.Name)
	return node, best.Seq, err
}

// listKeys lists the keys whose ID or alias contains the "key" parameter, ignoring case.
func (kc *keyCache) listKeys(r inspectRequest) (any, error) {
	keys, filter := kc.current(r.Context(), r.cluster), r.keyFilter()
	list := newListPage[view.KeyRow](r.page)
	for _, row := range keys.Rows {
		if hasName(row, filter) {
			list.add(row)
		}
	}
	return struct {
		listPage[view.KeyRow]
		Regions []string `json:"regions"`
		Silent  []string `json:"silent"`
	}{list, keys.Regions, keys.Silent}, nil
}

func containsFold(text, part string) bool {
	return strings.Contains(strings.ToLower(text), strings.ToLower(part))
}

// listMultiRegionIDs returns the sorted IDs of all multi-Region keys.
func (kc *keyCache) listMultiRegionIDs(r inspectRequest) (any, error) {
	ids := []string{}
	for _, row := range kc.current(r.Context(), r.cluster).Rows {
		if strings.HasPrefix(row.Key, "mrk-") {
			ids = append(ids, row.Key)
		}
	}
	slices.Sort(ids)
	return ids, nil
}

// storedKey is a key's stored state in each Region, compared as by `meridian describe`.
type storedKey struct {
	view.Comparison
	Silent  []string `json:"silent"`
	Awaited []string `json:"awaited"` // the Regions whose replica was requested and has not arrived
	Text    string   `json:"text"`    // the output of `meridian describe`
	// Entries has, by Region, the Raft index of the record at which the state was read, or 0 if that is unknown.
	Entries map[string]uint64 `json:"entries"`
}

func newStoredKey(regions, silent []string, states []adminapi.KeyState) storedKey {
	k := storedKey{
		Comparison: view.CompareRegions(append([]adminapi.KeyState{}, states...)),
		Silent:     append([]string{}, silent...),
		Awaited:    []string{},
		Entries:    map[string]uint64{},
	}
	k.Text = k.Comparison.Text(false)
	known := slices.DeleteFunc(slices.Clone(states), func(s adminapi.KeyState) bool { return !s.Known })
	for _, row := range view.KeysOf(regions, silent, known).Rows {
		for i, member := range row.Members {
			if member != nil && member.Requested {
				k.Awaited = append(k.Awaited, regions[i])
			}
		}
	}
	return k
}

// keyName parses the parameters "key" and "account".
func (r inspectRequest) keyName() (client.KeyName, error) {
	name, err := client.ParseKey(r.query.Get("key"))
	name.Account = cmp.Or(name.Account, r.query.Get("account"))
	return name, err
}

// getKey returns a key's stored state in every Region. With "region" and "entry", it returns that
// Region's state as of that record, and the other Regions' state at the record's time.
func getKey(r inspectRequest) (any, error) {
	name, err := r.keyName()
	if err != nil {
		return nil, err
	}
	at := adminapi.KeyQuery{Grants: true}
	var exact adminapi.KeyState
	if r.query.Get("entry") != "" {
		exact, at.AtMillis, err = r.keyAtRecord(name)
		if err != nil {
			return nil, err
		}
	}
	states, silent, err := r.cluster.KeyStates(r.Context(), nil, name, at)
	for i := range states {
		if states[i].Region == exact.Region {
			states[i] = exact // several records can share a timestamp
		}
	}
	stored := newStoredKey(r.cluster.Layout.Names(), silent, states)
	for i, s := range states {
		if s.Known {
			stored.Entries[s.Region] = r.raftIndexOf(&states[i])
		}
	}
	return stored, err
}

// keyAtRecord returns a key's state as of the record that "region" and "entry" select, and that record's
// time in Unix milliseconds.
func (r inspectRequest) keyAtRecord(name client.KeyName) (state adminapi.KeyState, atMillis int64, err error) {
	region := r.query.Get("region")
	seq, err := r.findRecord(region, r.query.Get("entry"))
	if err != nil {
		return state, 0, err
	}
	query := adminapi.KeyQuery{Seq: seq, Grants: true}
	states, _, err := r.cluster.KeyStates(r.Context(), []string{region}, name, query)
	if err != nil {
		return state, 0, err
	}
	if len(states) == 0 {
		return state, 0, fmt.Errorf("no node of %s is responding", region)
	}
	recorded, err := time.Parse(time.RFC3339, states[0].Time)
	if err != nil {
		return state, 0, fmt.Errorf("that entry of %s has no timestamp: select a later one", region)
	}
	return states[0], recorded.UnixMilli(), nil
}

// keyBand is what a sequence diagram shows of a key in one Region. It is zero if the Region has no
// such key.
type keyBand struct {
	State string `json:"state"`
	Role  string `json:"role"`
}

// getState returns a key's state in one Region as of the record "seq", or else at the Region time
// "at" in Unix milliseconds.
func getState(r inspectRequest) (any, error) {
	name, err := r.keyName()
	if err != nil {
		return nil, err
	}
	var point adminapi.KeyQuery
	if r.query.Has("seq") {
		if point.Seq, err = r.seq(); err != nil {
			return nil, err
		}
	} else if point.AtMillis, err = strconv.ParseInt(r.query.Get("at"), 10, 64); err != nil {
		return nil, page.BadRequestError("a key's state is selected by seq, or by at in Unix milliseconds")
	}
	states, _, err := r.cluster.KeyStates(r.Context(), []string{r.query.Get("region")}, name, point)
	switch {
	case err != nil:
		return nil, err
	case len(states) == 0:
		return nil, nil // no node is responding
	case states[0].Own == nil:
		return keyBand{}, nil
	}
	return keyBand{State: states[0].Own.State, Role: states[0].Own.Role}, nil
}
