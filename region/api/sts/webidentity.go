package sts

import (
	"cmp"
	"encoding/xml"

	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const webIdentityAction = "AssumeRoleWithWebIdentity"

type assumeRoleWithWebIdentity struct {
	XMLName         xml.Name `xml:"AssumeRoleWithWebIdentityResult" json:"-"`
	Subject         string   `xml:"SubjectFromWebIdentityToken" json:"SubjectFromWebIdentityToken"`
	Audience        string
	Provider        string
	AssumedRoleUser assumedRoleUser
	Credentials     credentials
	tokenSize
}

// assumeRoleWithWebIdentity implements the operation without verifying the token's signature, for
// testing. Anyone can forge such a token, so it works only while the public development access keys
// are enabled, which already let anyone act as a root user.
func (h *Handler) assumeRoleWithWebIdentity(p *parameters, outcome *Outcome) (result, *kmsapi.Error) {
	if !h.config.Sessions.AcceptsDevelopmentKeys() {
		return nil, kmsapi.Errorf(identity.AccessDenied,
			"Meridian does not verify web identity tokens, so it accepts them only where the development access "+
				"keys work. Run `meridian status` to see why they are disabled.")
	}

	in := identity.AssumeRole{
		RoleARN:     p.text("RoleArn"),
		SessionName: p.text("RoleSessionName"),
		Policy:      p.text("Policy"),
		PolicyARNs:  p.list("PolicyArns", "arn"),
	}
	text := p.text("WebIdentityToken")
	now := h.config.Now()
	options, apiErr := p.sessionOptions()
	if apiErr != nil {
		return nil, apiErr
	}
	in.Seconds = options.seconds
	if apiErr := p.rejectUnused(); apiErr != nil {
		return nil, apiErr
	}

	token, apiErr := identity.ParseWebToken(text, now.UnixMilli())
	if apiErr != nil {
		return nil, apiErr
	}
	in.SessionName = cmp.Or(in.SessionName, token.SessionName)
	caller := token.Caller(h.config.Partition, in.RoleARN)
	if caller.Attrs.Account != "" { // an audit record needs an account
		outcome.Caller = caller
		outcome.Role = &in
		outcome.Seconds = in.Seconds
	}

	request := h.requestContext(now, outcome)
	session, apiErr := h.config.Sessions.Directory().AssumeRoleWithWebIdentity(request, token, in)
	if apiErr != nil {
		return nil, apiErr
	}
	if token.MaxSeconds != 0 {
		options.seconds = min(cmp.Or(options.seconds, defaultRoleSeconds), token.MaxSeconds)
	}
	issued, apiErr := h.issue(session, now, options)
	if apiErr != nil {
		return nil, apiErr
	}
	outcome.Issued = &issued

	return &assumeRoleWithWebIdentity{
		Subject:         token.Subject,
		Audience:        token.Audience,
		Provider:        caller.Attrs.Provider,
		AssumedRoleUser: assumedRoleUser{ARN: issued.Caller.Attrs.ARN, ID: issued.Caller.Attrs.UserID},
		Credentials:     revealCredentials(issued),
		tokenSize:       sizeOf(issued),
	}, nil
}
