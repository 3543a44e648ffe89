package view

import (
	"cmp"
	"strings"

	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/region/api/audit"
)

// AuditLine formats an audit log record as one line of `meridian audit` output.
func AuditLine(r *audit.Record) string {
	e := &r.Event
	key := r.Subject()
	key = key[strings.LastIndexByte(key, '/')+1:]
	who := cmp.Or(e.Identity.ARN, e.Identity.InvokedBy, e.Identity.Account)
	return escape.Sprintf("%s %-18s %-26s %-38s %s %s\n",
		formatMillis(e.Meridian.TimeMillis), e.Meridian.Node, e.Name, orDash(key), orDash(who), orDash(e.ErrorCode))
}
