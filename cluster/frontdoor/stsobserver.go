package frontdoor

import (
	"cmp"
	"fmt"
	"net/url"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/base/rules"
	"github.com/meridian-kms/meridian/region/httpserver"
	"github.com/meridian-kms/meridian/region/sts"
)

// notifySTSObserver passes a request to Config.ObserveSTS, if it is for STS.
func (d *Door) notifySTSObserver(x *exchange) {
	if d.observeSTS == nil || !sts.Matches(x.r) {
		return
	}
	form, _ := url.ParseQuery(string(x.Body)) // the node rejects a malformed body
	action := cmp.Or(form.Get("Action"), x.r.URL.Query().Get("Action"))

	httpserver.ReleaseSlot(x.r.Context()) // the observer may block
	d.observeSTS(rules.Request{
		Operation: fmt.Sprintf("%.64s", action),
		Region:    strings.Clone(x.signedRegion),
		Account:   d.likelyAccount(x),
	})
}
