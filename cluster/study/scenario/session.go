package scenario

import (
	"cmp"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/region"
)

// sessions has, by Region, the newest session token that the scenario's requests have received.
type sessions map[string]region.Session

// keep stores a response's token, unless a stale read has returned an older one than the scenario has.
func (s sessions) keep(token string) {
	got, err := region.ParseSession(token)
	if err != nil { // the response has none
		return
	}
	had := s[got.Region]
	if cmp.Or(cmp.Compare(got.Life, had.Life), cmp.Compare(got.Seq, had.Seq)) > 0 {
		s[got.Region] = got
	}
}

// tokenFor returns the token to send with a request. A node obeys a token at every level, so only a request
// `with session` has one.
func (s sessions) tokenFor(req world.Call) string {
	token, ok := s[req.Region]
	if !ok || req.Consistency != "session" {
		return ""
	}
	return token.String()
}
