package controlapi

import (
	"context"
	"net/http"
	"net/url"
)

// ResetPath is a second route for a reset, outside [Prefix].
const ResetPath = "/_meridian/reset"

// ResetFunc deletes all data, given the query parameters of the request. It returns an [*Error] to
// choose the status code.
type ResetFunc func(context.Context, url.Values) error

func (s *Server) resetCluster(r request, _ none) (none, error) {
	if s.reset == nil {
		return none{}, errorf(http.StatusConflict,
			"nothing was reset: only a cluster started by `meridian serve` without --data can be reset")
	}
	return none{}, s.reset(r.Context(), r.URL.Query())
}

// serveReset serves [ResetPath]. It has the API's access rule, except that it needs no Content-Type,
// and reports errors as plain text.
func (s *Server) serveReset(w http.ResponseWriter, r *http.Request) {
	c, err := s.open(discardNote)
	if err == nil {
		err = checkSameOrigin(r)
	}
	if err == nil {
		err = authorize(c, r)
	}
	if err == nil {
		_, err = s.resetCluster(request{r, c}, none{})
	}
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	failure := asError(err)
	if failure.Status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	http.Error(w, failure.Message, failure.Status)
}
