package identity

import (
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// GetFederationToken validates and authorizes an STS GetFederationToken request, whose Name is
// in.SessionName. Of the other fields, it uses only the session policies and tags. The returned
// session does not have an access key or timestamps yet.
func (d *Directory) GetFederationToken(r RequestContext, c *Caller, in AssumeRole) (*Session, *kmsapi.Error) {
	if len(in.SessionName) < 2 || !validName(in.SessionName, 32) {
		return nil, invalid(in.SessionName,
			"name", "Member must satisfy regular expression pattern: [\\w+=,.@-]* and have length between 2 and 32")
	}
	session, apiErr := in.checkSession()
	if apiErr != nil {
		return nil, apiErr
	}
	a := d.accountOf(c)
	if apiErr := a.checkSessionPolicies(in.PolicyARNs); apiErr != nil {
		return nil, apiErr
	}
	policies := c.Policies
	policies.IdentityOnly = true
	resource := policy.Resource{ARN: federatedARN(r.Partition, a.id, in.SessionName), Account: a.id}
	if apiErr := d.authorizeSession(r, c, &in, "sts:GetFederationToken", resource, &policies); apiErr != nil {
		return nil, apiErr
	}
	session.Account, session.Issuer = a.id, c.AccessKeyID
	return session, nil
}

// federatedCaller returns the federated user that an IAM user or root user created with session s.
// IAM policies allow it only what both the issuer's policies and the session policies allow.
func (d *Directory) federatedCaller(partition string, issuer Caller, s *Session) (*Caller, error) {
	c := issuer
	if issuer.IsRoot() {
		c.Policies.Identity = []policy.Attached{{Name: "of the root user", Document: mustParse(allowAll)}}
	}
	c.Attrs.Kind = policy.FederatedUser
	c.Attrs.ARN = federatedARN(partition, c.Attrs.Account, s.Name)
	c.Attrs.User, c.Attrs.IssuerID = issuer.Attrs.ARN, issuer.Attrs.UserID
	c.Attrs.UserID = c.Attrs.Account + ":" + s.Name
	c.Attrs.UserName = ""
	if err := c.applySession(d.accountOf(&c), s.Tags, s.Policy, s.PolicyNames); err != nil {
		return nil, err
	}
	if len(c.Policies.Session) == 0 {
		c.Policies.Session = []policy.Attached{{}} // allows nothing
	}
	return &c, nil
}

// accountOf returns the caller's account, which is empty if the identity file does not define it.
func (d *Directory) accountOf(c *Caller) *account {
	if d == nil || d.accounts[c.Attrs.Account] == nil {
		return &account{id: c.Attrs.Account}
	}
	return d.accounts[c.Attrs.Account]
}

func federatedARN(partition, account, name string) string {
	return "arn:" + partition + ":sts::" + account + ":federated-user/" + name
}
