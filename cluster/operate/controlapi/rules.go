package controlapi

import (
	"cmp"
	"net/http"
	"strconv"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// newRule is a rule whose operations and Regions may be arrays.
type newRule struct {
	rules.Rule
	Operation rules.Names `json:"operation"`
	Region    rules.Names `json:"region"`
}

func (s *Server) addRule(r request, in newRule) (rules.Rule, error) {
	rule := in.Rule
	rule.Operation, rule.Region = string(in.Operation), string(in.Region)
	if err := rule.Validate(); err != nil { // before it starts any Region
		return rule, invalid("%v", err)
	}
	if _, err := s.withRegions(r, rule.Regions()...); err != nil {
		return rule, err
	}
	return s.storeRule(rule)
}

func (s *Server) storeRule(rule rules.Rule) (rules.Rule, error) {
	rule, err := s.gateway.Rules().Add(rule)
	if err != nil {
		return rule, invalid("%v", err)
	}
	return rule, nil
}

func (s *Server) listRules(request, none) (Rules, error) { return Rules{s.gateway.Rules().List()}, nil }

func (s *Server) getRule(r request, _ none) (rules.Rule, error) {
	return findRule(r.PathValue("id"), s.gateway.Rules().Get)
}

func (s *Server) removeRule(r request, _ none) (rules.Rule, error) {
	return findRule(r.PathValue("id"), s.gateway.Rules().Remove)
}

func (s *Server) getRemovedRule(r request, _ none) (rules.Rule, error) {
	id := r.PathValue("id")
	rule, ok := s.gateway.Rules().Removed(id)
	if !ok {
		return rule, errorf(http.StatusNotFound, "no rule %.40q was removed recently", id)
	}
	return rule, nil
}

func findRule(id string, find func(string) (rules.Rule, bool)) (rules.Rule, error) {
	rule, ok := find(id)
	if !ok {
		return rule, errorf(http.StatusNotFound, "there is no rule %.40q: heal and reset remove all rules", id)
	}
	return rule, nil
}

// listCalls returns the logged requests that match a filter. It rejects a filter that can never
// match, so that a typo is not mistaken for "no calls".
func (s *Server) listCalls(r request, _ none) (list Calls, err error) {
	query := r.URL.Query()
	f := rules.Filter{Account: query.Get("account"), Operation: query.Get("operation"), Region: query.Get("region")}
	if f.After, err = strconv.ParseUint(cmp.Or(query.Get("after"), "0"), 10, 64); err != nil {
		return list, invalid("after must be the seq of a call, not %.40q", query.Get("after"))
	}
	if _, known := kmsapi.Lookup(f.Operation); f.Operation != "" && !known {
		return list, invalid("unknown operation %.60q: use the name of a KMS operation, such as Decrypt", f.Operation)
	}
	if f.Account != "" && !arn.ValidAccount(f.Account) {
		return list, invalid("account must be 12 digits, not %.40q", f.Account)
	}
	if f.Region != "" {
		if r, err = s.withRegions(r, f.Region); err != nil {
			return list, err
		}
		if _, err := r.cluster.Client().Region(f.Region); err != nil {
			return list, err
		}
	}
	list.Last = s.gateway.Calls().Last() // first, so that polling with after never misses a call
	list.Calls, list.Dropped = s.gateway.Calls().Calls(f)
	list.Held = s.gateway.Calls().Held() // last, so that a listed call is missing here only if it was released
	return list, nil
}
