package controlapi

import (
	_ "embed"
	"encoding/json"
	"net/http"
	"reflect"

	"github.com/meridian-kms/meridian/cluster/operate/lifecycle"
)

//go:embed openapi.json
var openAPI []byte

// route is one operation of the API.
type route struct {
	method, path    string
	id, summary     string   // for the OpenAPI document
	query           []string // accepted query parameters
	status          int      // on success
	in, out         reflect.Type
	needsGateway    bool // the route uses state in the gateway's memory
	waitsForSeeding bool // the route shows keys or could disturb seeding, so it waits during a reset or seeding
	serve           func(request) (any, error)
}

// routes returns the control API's routes. Each has a method, a path, an OpenAPI operation ID and
// summary, a handler, and the query parameters that it accepts.
//
// exclusively runs a handler while nothing else changes the cluster; see [lifecycle.Mode] for the others.
// A route marked created responds with 201, inGateway needs a running gateway, and afterSeeding waits until the
// initial keys exist.
func (s *Server) routes() []route {
	return append([]route{
		newRoute("GET", "/openapi.json", "getOpenAPI", "Get this document", getOpenAPI),

		newRoute("POST", "/rules", "addRule", "Add a fault rule for client requests", s.addRule).created().inGateway(),
		newRoute("GET", "/rules", "listRules", "List the fault rules and their hits", s.listRules).inGateway(),
		newRoute("GET", "/rules/{id}", "getRule", "Get a fault rule and its hits", s.getRule).inGateway(),
		newRoute("DELETE", "/rules/{id}", "removeRule", "Remove a fault rule and get its final hits",
			s.removeRule).inGateway(),
		newRoute("GET", "/removed-rules/{id}", "getRemovedRule", "Get a recently removed fault rule and its final hits",
			s.getRemovedRule).inGateway(),
		newRoute("GET", "/calls", "listCalls", "List the attempts received, oldest first",
			s.listCalls, "account", "operation", "region", "after").inGateway().large(),

		newRoute("GET", "/faults", "listFaults", "List everything that was injected, and how to remove it",
			s.listFaults),
		newRoute("POST", "/faults", "addNetworkFault", "Partition, delay, drop or duplicate network traffic",
			exclusively(s, s.addNetworkFault)).created().afterSeeding(),
		newRoute("DELETE", "/faults/{id}", "removeFault", "Remove one fault of any kind",
			repairing(s, s.removeFault)),
		newRoute("GET", "/fault-history", "getFaultHistory", "List past and active faults and operator actions",
			getFaultHistory, "since").large(),
		newRoute("POST", "/heal", "heal", "Remove all rules, network faults and outages", repairing(s, s.heal)),
		newRoute("POST", "/partitions", "addPartition", "Block replication between two Regions",
			exclusively(s, s.addPartition)).created().afterSeeding(),
		newRoute("GET", "/partitions", "listPartitions", "List the partitions", listPartitions),
		newRoute("DELETE", "/partitions", "removePartitions", "Heal all partitions, or the one between regions=A,B",
			repairing(s, s.removePartitions), "regions"),

		newRoute("GET", "/regions", "listRegions", "List the Regions and their nodes", s.listRegions),
		newRoute("GET", "/regions/{region}/leader", "getLeader", "Get the leader that a majority confirms", getLeader),
		newRoute("POST", "/regions/{region}/stop", "stopRegion",
			"Stop a Region's nodes, so that it neither serves nor replicates",
			exclusively(s, s.stopRegion)).inGateway().afterSeeding(),
		newRoute("POST", "/regions/{region}/start", "startRegion", "Start a Region and wait until it serves",
			repairing(s, s.startRegion)),
		newRoute("POST", "/nodes/kill", "killNodes", "Kill nodes, as in a crash",
			s.onNodes("kill", lifecycle.Exclusive, killNodes)).afterSeeding(),
		newRoute("POST", "/nodes/stop", "stopNodes", "Stop nodes gracefully",
			s.onNodes("stop", lifecycle.Exclusive, stopNodes)).afterSeeding(),
		newRoute("POST", "/nodes/start", "startNodes", "Start nodes and wait until they respond",
			s.onNodes("start", lifecycle.Repair, s.startNodes)),
		newRoute("POST", "/nodes/restart", "restartNodes", "Stop and start nodes, one at a time",
			s.onNodes("restart", lifecycle.Waiting, s.restartNodes)).afterSeeding(),
		newRoute("POST", "/nodes/pause", "pauseNodes", "Freeze nodes that run in their own processes",
			s.onNodes("pause", lifecycle.Exclusive, pauseNodes)).afterSeeding(),
		newRoute("POST", "/nodes/resume", "resumeNodes", "Resume paused nodes",
			s.onNodes("resume", lifecycle.Repair, resumeNodes)),

		newRoute("GET", "/lag", "getLag", "Get the lag profile", getLag),
		newRoute("PUT", "/lag", "setLag", "Set replication delays",
			exclusively(s, s.setLag)).afterSeeding(),
		newRoute("DELETE", "/lag", "restoreLag", "Restore the lag profile from startup",
			exclusively(s, s.restoreLag)).inGateway(),
		newRoute("GET", "/throttle", "getThrottle", "Get the request quotas", getThrottle),
		newRoute("PUT", "/throttle", "setThrottle", "Replace the request quotas", exclusively(s, setThrottle)),
		newRoute("DELETE", "/throttle", "restoreThrottle", "Restore the request quotas from startup",
			exclusively(s, s.restoreThrottle)).inGateway(),
		newRoute("GET", "/consistency", "getConsistency", "Get the eventual consistency window",
			s.getConsistency).inGateway(),
		newRoute("PUT", "/consistency", "setConsistency", "Let requests see the earlier state after a change",
			s.setConsistency).inGateway(),
		newRoute("DELETE", "/consistency", "restoreConsistency", "Restore the eventual consistency window from startup",
			s.restoreConsistency).inGateway(),

		newRoute("GET", "/replication", "getReplication", "Get the pending replication between Regions",
			getReplication),
		newRoute("GET", "/replication/keys", "getKeyReplication",
			"Get the replication of one key, or of all that are behind",
			getKeyReplication, "key", "account").afterSeeding().large(),
		newRoute("POST", "/replication/pause", "pauseReplication", "Pause replication",
			s.setSync(true)).afterSeeding(),
		newRoute("POST", "/replication/resume", "resumeReplication", "Resume replication", s.setSync(false)),
		newRoute("POST", "/converge", "waitConverged", "Wait until no replication is pending",
			converge).afterSeeding(),

		newRoute("GET", "/clock", "getClock", "Get Region time", getClock),
		newRoute("GET", "/clock/regions", "getRegionClocks", "Get each Region's time and next scheduled action",
			getRegionClocks),
		newRoute("POST", "/clock/advance", "advanceClock", "Advance Region time and run the work that falls due",
			owned(s, lifecycle.Waiting, advanceClock)).afterSeeding(),
		newRoute("POST", "/reset", "reset", "Return an in-memory cluster to its initial state",
			s.resetCluster, "fixed-clock", "fixed-ids"),
	}, s.inspectRoutes()...)
}

// newRoute derives a route's body types from its handler, so that the OpenAPI document cannot
// disagree with the code.
func newRoute[In, Out any](
	method, path, id, summary string, handle func(request, In) (Out, error), query ...string,
) route {
	rt := route{
		method:  method,
		path:    path,
		id:      id,
		summary: summary,
		query:   query,
		status:  http.StatusOK,
		in:      reflect.TypeFor[In](),
		out:     reflect.TypeFor[Out](),
	}
	if rt.out == reflect.TypeFor[none]() {
		rt.status = http.StatusNoContent
	}
	rt.serve = func(r request) (any, error) {
		var in In
		if err := decode(r.Body, &in); err != nil {
			return nil, err
		}
		return handle(r, in)
	}
	return rt
}

func (rt route) created() route {
	rt.status = http.StatusCreated
	return rt
}

func (rt route) inGateway() route {
	rt.needsGateway = true
	return rt
}

func (rt route) afterSeeding() route {
	rt.waitsForSeeding = true
	return rt
}

func getOpenAPI(request, none) (json.RawMessage, error) { return openAPI, nil }
