package controlapi

import (
	_ "embed"
	"encoding/json"
	"net/http"
	"reflect"
)

//go:embed openapi.json
var openAPI []byte

// route is one operation of the API.
type route struct {
	method, path string
	id, summary  string   // for the OpenAPI document
	query        []string // accepted query parameters
	status       int      // on success
	in, out      reflect.Type
	serve        func(request) (any, error)
}

func (s *Server) routes() []route {
	return []route{
		newRoute("GET", "/openapi.json", "getOpenAPI", "Get this document", getOpenAPI),

		newRoute("POST", "/rules", "addRule", "Add a fault rule for client requests", s.addRule).created(),
		newRoute("GET", "/rules", "listRules", "List the fault rules and their hits", s.listRules),
		newRoute("GET", "/rules/{id}", "getRule", "Get a fault rule and its hits", s.getRule),
		newRoute("DELETE", "/rules/{id}", "removeRule", "Remove a fault rule and get its final hits", s.removeRule),
		newRoute("GET", "/calls", "listCalls", "List the attempts received, oldest first", s.listCalls, "account", "operation", "region", "after"),

		newRoute("POST", "/partitions", "addPartition", "Block replication between two Regions", s.addPartition).created(),
		newRoute("GET", "/partitions", "listPartitions", "List the partitions", listPartitions),
		newRoute("DELETE", "/partitions", "removePartitions", "Heal all partitions, or the one between regions=A,B", removePartitions, "regions"),
		newRoute("POST", "/regions/{region}/stop", "stopRegion", "Stop a Region's nodes, so that it neither serves nor replicates", s.stopRegion),
		newRoute("POST", "/regions/{region}/start", "startRegion", "Start a Region and wait until it serves", s.startRegion),
		newRoute("POST", "/heal", "heal", "Remove all rules, network faults and outages", s.heal),

		newRoute("GET", "/lag", "getLag", "Get the lag profile", getLag),
		newRoute("PUT", "/lag", "setLag", "Set replication delays", setLag),
		newRoute("DELETE", "/lag", "restoreLag", "Restore the lag profile from startup", s.restoreLag),
		newRoute("GET", "/throttle", "getThrottle", "Get the request quotas", getThrottle),
		newRoute("PUT", "/throttle", "setThrottle", "Replace the request quotas", setThrottle),
		newRoute("DELETE", "/throttle", "restoreThrottle", "Restore the request quotas from startup", s.restoreThrottle),
		newRoute("GET", "/consistency", "getConsistency", "Get the eventual consistency window", s.getConsistency),
		newRoute("PUT", "/consistency", "setConsistency", "Let requests see the earlier state after a change", s.setConsistency),
		newRoute("DELETE", "/consistency", "restoreConsistency", "Restore the eventual consistency window from startup", s.restoreConsistency),

		newRoute("GET", "/clock", "getClock", "Get Region time", getClock),
		newRoute("POST", "/clock/advance", "advanceClock", "Advance Region time and run the work that falls due", s.advanceClock),
		newRoute("POST", "/converge", "waitConverged", "Wait until no replication is pending", converge),
		newRoute("POST", "/reset", "reset", "Return an in-memory cluster to its initial state", s.resetCluster, "fixed-clock", "fixed-ids"),
	}
}

// newRoute derives a route's body types from its handler, so that the OpenAPI document cannot
// disagree with the code.
func newRoute[In, Out any](method, path, id, summary string, handle func(request, In) (Out, error), query ...string) route {
	rt := route{method: method, path: path, id: id, summary: summary, query: query, status: http.StatusOK, in: reflect.TypeFor[In](), out: reflect.TypeFor[Out]()}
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

func getOpenAPI(request, none) (json.RawMessage, error) { return openAPI, nil }
