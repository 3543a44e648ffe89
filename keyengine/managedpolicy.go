package keyengine

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/policy"
)

// managedStatement is a statement in the key policy of an AWS managed key. Its texts may contain the
// variables $partition, $region, $account, $service (the service's endpoint) and $domain.
type managedStatement struct {
	sid       string
	deny      bool
	principal string // members of the Principal object; empty means any AWS principal
	actions   string // without "kms:", separated by spaces
	condition string // members of the Condition object, if there is one
}

type statements []managedStatement

func (s managedStatement) named(sid string) managedStatement {
	s.sid = sid
	return s
}

func (s managedStatement) when(condition string) managedStatement {
	s.condition = condition
	return s
}

func (s managedStatement) json() string {
	effect := "Allow"
	if s.deny {
		effect = "Deny"
	}
	action := `"kms:` + strings.ReplaceAll(s.actions, " ", `","kms:`) + `"`
	if strings.Contains(s.actions, " ") {
		action = "[" + action + "]"
	}
	text := fmt.Sprintf(`"Sid":%q,"Effect":%q,"Principal":{%s},"Action":%s,"Resource":"*"`,
		s.sid, effect, cmp.Or(s.principal, `"AWS":"*"`), action)
	if s.condition != "" {
		text += `,"Condition":{` + s.condition + `}`
	}
	return "{" + text + "}"
}

// policy returns the key policy of the service's AWS managed key. It has the layout of GetKeyPolicy,
// so that the line numbers in explanations match that response.
func (s managedService) policy(p Place, account string) string {
	var list []string
	for _, statement := range s.statements {
		list = append(list, statement.json())
	}
	text := fmt.Sprintf(`{"Version":"2012-10-17","Id":"auto-%s","Statement":[%s]}`, s.id, strings.Join(list, ","))
	variables := strings.NewReplacer(
		"$partition", p.Partition,
		"$region", p.Region,
		"$account", account,
		"$service", s.viaService(),
		"$domain", p.serviceDomain(),
	)
	return policy.Layout(variables.Replace(text), nil)
}
