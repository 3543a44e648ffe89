package stack

import (
	"encoding/xml"
	"net/url"
)

// noteBoundary remembers the permissions boundary of a successful CreateUser, unless the response shows that the
// backend has stored it. moto has no other operation for a user's boundary.
func (m *accountMirror) noteBoundary(operation string, request url.Values, response []byte) error {
	boundary := request.Get("PermissionsBoundary")
	if operation != "CreateUser" || boundary == "" {
		return nil
	}
	var created struct {
		User iamEntity `xml:"CreateUserResult>User"`
	}
	if err := xml.Unmarshal(response, &created); err != nil {
		return err
	}
	if created.User.Boundary == "" {
		m.boundaries[uniqueID("AIDA", created.User.UserID)] = boundary
	}
	return nil
}

// rememberBoundaries recovers the users' permissions boundaries from the stored account, after a restart.
func (m *accountMirror) rememberBoundaries(stored account) {
	for _, u := range stored.Users {
		if u.Boundary != "" && m.boundaries[u.ID] == "" {
			m.boundaries[u.ID] = stored.policyARN(u.Boundary)
		}
	}
}
