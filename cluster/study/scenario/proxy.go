package scenario

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/internal/jsonpath"
	"github.com/meridian-kms/meridian/region/customstore/xksproxy"
)

// proxyAction reconfigures an external key store (XKS) proxy, starting it if necessary.
type proxyAction struct {
	host          string
	change        func(*xksproxy.Settings) error
	credentialVar string // variable that receives the proxy's credential; may be empty
	isFault       bool   // the proxy fails or slows down
}

func (*proxyAction) needs() []world.Feature { return []world.Feature{world.Proxies} }

func (p *proxyAction) run(ctx context.Context, r *runner) error {
	host := fmt.Sprint(language.Resolve(p.host, r.vars))
	return r.backend.Proxy(ctx, host, func(s *xksproxy.Settings) error {
		if p.credentialVar != "" {
			access := s.Credentials[len(s.Credentials)-1]
			r.vars[p.credentialVar] = map[string]any{
				"AccessKeyId":        access.AccessKeyID,
				"RawSecretAccessKey": access.Secret,
			}
		}
		return p.change(s)
	})
}

// parseProxy parses "proxy HOST" followed by "accepts $credential", "works", "fails FAULT", "takes
// DURATION", "disables KEY" or "enables KEY". The step changes the settings of the external key store
// (XKS) proxy at HOST.
func (p *parser) parseProxy(words []string) (action, error) {
	errUsage := errors.New("usage: proxy HOST accepts $credential, proxy HOST works, proxy HOST fails FAULT, " +
		"proxy HOST takes 1m, or proxy HOST disables|enables KEY")
	if len(words) < 2 || strings.HasPrefix(words[0], "$") {
		return nil, errUsage
	}
	if err := p.checkVariables(words[0]); err != nil {
		return nil, err
	}
	a := &proxyAction{host: words[0]}
	verb, rest := words[1], words[2:]
	if verb == "works" && len(rest) == 0 {
		a.change = func(s *xksproxy.Settings) error {
			s.Fault, s.DelayMillis = "", 0
			return nil
		}
		return a, nil
	}
	if len(rest) != 1 {
		return nil, errUsage
	}
	switch verb {
	case "accepts": // changes no setting, but saves the proxy's credential in the variable
		if !strings.HasPrefix(rest[0], "$") {
			return nil, errUsage
		}
		p.vars[rest[0]] = true
		a.credentialVar = rest[0]
		a.change = func(*xksproxy.Settings) error { return nil }
	case "fails":
		a.isFault = true
		fault := xksproxy.Fault(rest[0])
		a.change = func(s *xksproxy.Settings) error {
			s.Fault = fault
			return nil
		}
		return a, fault.Check()
	case "takes":
		a.isFault = true
		d, err := parseDuration(rest[0])
		a.change = func(s *xksproxy.Settings) error {
			s.DelayMillis = int(d.Milliseconds())
			return nil
		}
		return a, err
	case "disables", "enables":
		a.change = func(s *xksproxy.Settings) error {
			k := s.Key(rest[0])
			if k == nil {
				return fmt.Errorf("the proxy has no key %q", rest[0])
			}
			k.Disabled = verb == "disables"
			return nil
		}
	default:
		return nil, errUsage
	}
	return a, nil
}

// storeStateNames returns the connection states of a custom key store.
func storeStateNames() []string {
	return []string{"CONNECTED", "CONNECTING", "FAILED", "DISCONNECTED", "DISCONNECTING"}
}

// storeStateCondition tests a custom key store's ConnectionState and, if code is set, its
// ConnectionErrorCode.
type storeStateCondition struct{ place, store, state, code string }

func (c storeStateCondition) holds(ctx context.Context, r *runner) (bool, string, error) {
	in := map[string]any{"CustomKeyStoreId": r.vars[c.store]}
	a, err := probe(ctx, r.backend, r.expand(c.place), "", "DescribeCustomKeyStores", "", in)
	if err != nil || a.Code != "" {
		return false, formatOutcome(a), err
	}
	var out any
	if err := json.Unmarshal(a.Output, &out); err != nil {
		return false, "", err
	}
	got := ""
	for _, path := range []string{"CustomKeyStores.0.ConnectionState", "CustomKeyStores.0.ConnectionErrorCode"} {
		if v, ok := jsonpath.At(out, path); ok && (got == "" || c.code != "") {
			got = strings.TrimSpace(got + " " + fmt.Sprint(v))
		}
	}
	ok := got == strings.TrimSpace(c.state+" "+c.code)
	return ok, fmt.Sprintf("%s in %s is %s", c.store, asWritten(c.place), got), nil
}
