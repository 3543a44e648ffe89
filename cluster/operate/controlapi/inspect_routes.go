package controlapi

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/url"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
)

// inspectRoutes serves an [Inspector]. The results are the JSON of the commands, which the manual
// documents, so the OpenAPI document does not repeat their schemas.
func (s *Server) inspectRoutes() []route {
	return []route{
		newRoute("GET", "/summary", "getSummary",
			"Get the names of the Regions and an estimate of Region time", getSummary),
		newRoute("GET", "/status", "getStatus",
			"Get the state of Regions and nodes, as in `meridian status`", getStatus),
		newRoute("GET", "/keys", "listKeys", "List every key's state in every Region", s.listKeys,
			"regions", "account", "limit").afterSeeding().large(),
		newRoute("GET", "/keys/resolve", "resolveKey", "Resolve a key ID, ARN or alias", s.resolveKey,
			"name", "account", "regions").afterSeeding(),
		newRoute("GET", "/keys/state", "getKeyState", "Get a key's state in each Region, as in `meridian describe`",
			s.getKeyState, "id", "account", "regions", "seq", "at").afterSeeding(),
		newRoute("POST", "/explain", "explain", "Evaluate authorization, as in `meridian explain`",
			s.explain, "region").afterSeeding(),
		newRoute("GET", "/explain", "explainRequest", "Explain a request by its number or ID, or the latest failure",
			s.explainRequest, "request", "region").afterSeeding().large(),
		newRoute("GET", "/events", "listEvents", "Stream the event logs in causal order, as JSON Lines", s.listEvents,
			"regions", "key", "from", "follow").afterSeeding(),
		newRoute("GET", "/audit", "listAudit", "Stream the audit log, as JSON Lines", s.listAudit,
			"regions", "key", "failed", "follow").afterSeeding(),
	}
}

// inspection is an inspection request with its parsed query. The first parse error is kept in err.
type inspection struct {
	*client.Client
	query   url.Values
	regions []string
	err     error
}

// newInspection starts the on-demand Regions in the query parameter regionsParameter.
func (s *Server) newInspection(r request, regionsParameter string) (*inspection, error) {
	in := &inspection{query: r.URL.Query()}
	if list := in.query.Get(regionsParameter); list != "" {
		in.regions = strings.Split(list, ",")
	}
	r, err := s.withRegions(r, in.regions...)
	if err != nil {
		return nil, err
	}
	in.Client = r.cluster.Client()
	return in, nil
}

func (in *inspection) number(name string) uint64 {
	text := in.query.Get(name)
	if text == "" {
		return 0
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil && in.err == nil {
		in.err = invalid("%s %.40q must be a whole number", name, text)
	}
	return n
}

func (in *inspection) flag(name string) bool {
	text := in.query.Get(name)
	if text == "" {
		return false
	}
	on, err := strconv.ParseBool(text)
	if err != nil && in.err == nil {
		in.err = invalid("%s %.40q must be true or false", name, text)
	}
	return on
}

// asJSON encodes a result whose schema is not part of the OpenAPI document.
func asJSON(result any, err error) (json.RawMessage, error) {
	if err != nil {
		return nil, err
	}
	return json.Marshal(result)
}

func getSummary(r request, _ none) (Summary, error) {
	return Inspect(r.cluster.Client()).Summary(r.Context())
}

func getStatus(r request, _ none) (json.RawMessage, error) {
	return asJSON(Inspect(r.cluster.Client()).Status(r.Context()))
}

func (s *Server) listKeys(r request, _ none) (json.RawMessage, error) {
	in, err := s.newInspection(r, "regions")
	if err != nil {
		return nil, err
	}
	q := KeyQuery{Regions: in.regions, Account: in.query.Get("account")}
	q.Limit = int(min(in.number("limit"), math.MaxInt32))
	if in.err != nil {
		return nil, in.err
	}
	return asJSON(Inspect(in.Client).Keys(r.Context(), q))
}

// ResolvedKey is the key that a name refers to.
type ResolvedKey struct {
	ID      string `json:"id"`
	Account string `json:"account,omitempty"` // set for an ARN or an alias
	Region  string `json:"region,omitempty"`  // set for an ARN, or an alias that only one Region has
}

func (s *Server) resolveKey(r request, _ none) (ResolvedKey, error) {
	in, err := s.newInspection(r, "regions")
	if err != nil {
		return ResolvedKey{}, err
	}
	key, err := Inspect(in.Client).FindKey(r.Context(), in.query.Get("account"), in.query.Get("name"), in.regions)
	return ResolvedKey{ID: key.ID, Account: key.Account, Region: key.Region}, err
}

func (s *Server) getKeyState(r request, _ none) (json.RawMessage, error) {
	in, err := s.newInspection(r, "regions")
	if err != nil {
		return nil, err
	}
	key, err := client.ParseKey(in.query.Get("id"))
	if err != nil {
		return nil, err
	}
	key.Account = cmp.Or(key.Account, in.query.Get("account"))
	at := adminapi.KeyQuery{Seq: in.number("seq"), AtMillis: int64(min(in.number("at"), math.MaxInt64))}
	if in.err != nil {
		return nil, in.err
	}
	return asJSON(Inspect(in.Client).KeyStates(r.Context(), in.regions, key, at))
}

func (s *Server) explain(r request, q adminapi.Question) (json.RawMessage, error) {
	in, err := s.newInspection(r, "region")
	if err != nil {
		return nil, err
	}
	region := cmp.Or(in.query.Get("region"), in.Layout.Regions[0].Name)
	return asJSON(Inspect(in.Client).Explain(r.Context(), region, q))
}

func (s *Server) listEvents(r request, _ none) (stream, error) {
	in, err := s.newInspection(r, "regions")
	if err != nil {
		return nil, err
	}
	q := adminapi.EventQuery{Key: in.query.Get("key"), From: in.number("from"), Follow: in.flag("follow")}
	return s.streams.add(r.Context(), func(ctx context.Context, send func(StreamLine) error) error {
		return Inspect(in.Client).Events(ctx, in.regions, q, func(e *timeline.Entry) error {
			item, err := json.Marshal(e)
			if err != nil {
				return err
			}
			return send(StreamLine{Item: item})
		})
	}), in.err
}

func (s *Server) listAudit(r request, _ none) (stream, error) {
	in, err := s.newInspection(r, "regions")
	if err != nil {
		return nil, err
	}
	q := client.AuditQuery{
		Regions: in.regions,
		Key:     in.query.Get("key"),
		Failed:  in.flag("failed"),
		Follow:  in.flag("follow"),
	}
	return s.streams.add(r.Context(), func(ctx context.Context, send func(StreamLine) error) error {
		in.Note = func(format string, args ...any) {
			_ = send(StreamLine{Warning: fmt.Sprintf(format, args...)}) // the next send reports a failure
		}
		return Inspect(in.Client).Audit(ctx, q, func(record *audit.Record) error {
			return send(StreamLine{Item: json.RawMessage(record.Line)})
		})
	}), in.err
}
