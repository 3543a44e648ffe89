package stack

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/region/api/httpserver"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

// changeTimeout limits an IAM or CloudFormation change, including the mirroring that follows.
const changeTimeout = 5 * time.Minute

// mirrorIAM keeps Meridian's copy of the backend emulator's IAM current. It runs before c is forwarded. If
// c may change IAM, it registers a hook that copies IAM before the client gets its response, so that the
// client's next KMS request sees the change.
//
// For such a request it returns with c.mirror.mu held, so that changes are serialized and an older copy
// cannot overwrite a newer one. The caller must always call release after the response.
func (c *call) mirrorIAM() (release func(), err error) {
	release = func() {}
	isReset := c.r.Method == http.MethodPost && c.r.URL.Path == "/moto-api/reset" // erases all accounts
	if !isReset && c.service != "iam" && c.service != "cloudformation" {
		return release, nil
	}
	if err := c.readForm(); err != nil {
		return release, err
	}
	isRead := slices.ContainsFunc([]string{"Get", "List", "Describe"}, func(prefix string) bool {
		return strings.HasPrefix(c.operation, prefix)
	})
	if isRead {
		// A stack may create roles in the background, so copy IAM when a poll shows that it has finished.
		if c.service == "cloudformation" {
			c.onResponse(c.mirrorFinishedStack)
		}
		return release, nil
	}
	// Waiting for the lock and the backend must not occupy one of the server's fair-queue slots.
	httpserver.ReleaseSlot(c.r.Context())
	// A client that disconnects must not leave a change unmirrored.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.r.Context()), changeTimeout)
	c.r = c.r.WithContext(ctx)
	if isReset {
		c.onResponse(func(*http.Response) error { return mirrorFailed(c.mirror.syncAll(ctx)) })
	} else {
		if err := c.checkTemplate(); err != nil {
			cancel()
			return release, err
		}
		c.onResponse(c.mirrorChange)
		c.onResponse(c.explainStackAlias) // clarifies the error for a template's alias to a Meridian key
	}
	c.mirror.mu.Lock()
	return func() {
		c.mirror.mu.Unlock()
		cancel()
	}, nil
}

// mirrorChange copies the account's IAM from the backend emulator into Meridian, after the backend has
// responded to an IAM or CloudFormation change. An error replaces that response. The caller holds
// c.mirror.mu.
func (c *call) mirrorChange(resp *http.Response) error {
	body, err := peek(c.r.Context(), &resp.Body)
	if err != nil {
		return err
	}
	failed := resp.StatusCode >= http.StatusMultipleChoices
	if failed && c.service == "iam" { // a failed stack, by contrast, may have created some roles
		return nil
	}
	m := c.mirror.of(c.account)
	if err := m.noteBoundary(c.operation, c.form, body); err != nil {
		return mirrorFailed(err)
	}
	if c.operation == "CreateAccessKey" { // the only response that contains the secret
		var created struct {
			Key accessKey `xml:"CreateAccessKeyResult>AccessKey"`
		}
		if err := xml.Unmarshal(body, &created); err != nil {
			return mirrorFailed(err)
		}
		m.secrets[created.Key.ID] = created.Key.Secret
	}
	keysMayHaveChanged := c.service != "iam" || strings.Contains(c.operation, "AccessKey")
	err = m.sync(c.r.Context(), keysMayHaveChanged)
	if failed { // let the client see the backend's error
		return nil
	}
	return mirrorFailed(err)
}

// mirrorFinishedStack mirrors IAM before a client learns that a stack operation has ended. A backend
// may create a stack's resources after it has responded to the change.
func (c *call) mirrorFinishedStack(resp *http.Response) error {
	body, err := peek(c.r.Context(), &resp.Body)
	finished := bytes.Contains(body, []byte("_COMPLETE<")) || bytes.Contains(body, []byte("_FAILED<")) ||
		bytes.Contains(body, []byte("does not exist")) // the response for a deleted stack
	if err != nil || !finished {
		return err
	}
	c.mirror.mu.Lock()
	defer c.mirror.mu.Unlock()
	return mirrorFailed(c.mirror.of(c.account).sync(c.r.Context(), true))
}

// mirrorFailed returns an error that clients do not retry, since a retry would repeat a change that has
// succeeded. It returns nil if err is nil.
func mirrorFailed(err error) error {
	if err == nil {
		return nil
	}
	return &serviceError{
		http.StatusBadRequest, "IAMMirrorFailed",
		"the emulator behind --forward-to applied the request, but Meridian could not mirror its IAM: " + err.Error(),
	}
}

// mirror copies the backend's IAM into the identity file.
type mirror struct {
	backend backend
	cluster Cluster
	log     *slog.Logger

	// mu is held from forwarding a change until the nodes have reloaded its result. An older copy
	// therefore cannot overwrite a newer one, and no change runs while the backend lists its entities,
	// which makes moto fail.
	mu         sync.Mutex
	accounts   map[string]*accountMirror
	awsManaged map[string]string // documents of the AWS managed policies that were needed so far, by ARN
}

// accountMirror copies the IAM of one account.
type accountMirror struct {
	*mirror
	iam      iamClient
	keys     map[string][]accessKey // by user ID, as last listed; nil after a failed sync
	secrets  map[string]string      // by access key ID; empty if the secret is unknown
	warnings []string               // logged by the last sync
	// boundaries has the policy ARNs of the users' permissions boundaries, by the users' unique IDs. moto accepts a
	// boundary in CreateUser, but does not store it.
	boundaries map[string]string
}

func newMirror(b backend, c Cluster, log *slog.Logger) *mirror {
	return &mirror{
		backend:    b,
		cluster:    c,
		log:        log,
		accounts:   map[string]*accountMirror{},
		awsManaged: map[string]string{},
	}
}

func (m *mirror) of(account string) *accountMirror {
	if m.accounts[account] == nil {
		m.accounts[account] = &accountMirror{
			mirror:     m,
			iam:        iamClient{m.backend, account},
			secrets:    map[string]string{},
			boundaries: map[string]string{},
		}
	}
	return m.accounts[account]
}

// syncAll mirrors the development account, and every other account that has been mirrored before.
func (m *mirror) syncAll(ctx context.Context) error {
	var stored []account
	err := m.cluster.EditIdentity(ctx, func(text []byte) ([]byte, error) {
		stored = mirroredAccounts(text)
		return text, nil
	})
	if err != nil {
		return err
	}
	ids := []string{sigv4.DevelopmentAccount}
	for _, a := range stored {
		m.of(a.ID).rememberBoundaries(a)
		if a.ID != sigv4.DevelopmentAccount {
			ids = append(ids, a.ID)
		}
	}
	for _, id := range ids {
		if err := m.of(id).sync(ctx, true); err != nil {
			return err
		}
	}
	return nil
}

// sync replaces the mirrored account with the backend's current state. Listing access keys costs a
// request per user, so they are listed only for new users unless relistKeys is set.
func (m *accountMirror) sync(ctx context.Context, relistKeys bool) error {
	details, err := m.fetch(ctx, relistKeys)
	if err != nil {
		return err
	}
	err = m.cluster.EditIdentity(ctx, func(text []byte) ([]byte, error) {
		return replaceAccount(text, m.iam.account, func(previous account) (account, error) {
			m.remember(previous)
			c := converter{account: m.iam.account, keys: m.keys, secrets: m.secrets, awsManaged: m.awsManaged}
			next, err := c.convert(details)
			m.warn(slices.Concat(details.warnings, c.warnings))
			return next, err
		})
	})
	if errors.Is(err, errDefinedByUser) && m.iam.account != sigv4.DevelopmentAccount {
		warning := "the identity file defines account " + m.iam.account +
			", so its IAM in the other emulator does not apply to KMS"
		m.warn([]string{warning})
		return nil
	}
	return err
}

// fetch reads the account's IAM from the backend emulator, and updates the caches of access keys (m.keys)
// and AWS managed policies. Listing access keys costs a request per user, so it lists only those of new
// users unless relistKeys is set.
func (m *accountMirror) fetch(ctx context.Context, relistKeys bool) (iamPage, error) {
	if m.backend.isUnused() { // not started yet, so it has no entities
		return iamPage{}, nil
	}
	cached, keys := m.keys, map[string][]accessKey{}
	m.keys = nil // after an error, the next call lists all keys again
	details, err := m.iam.authorizationDetails(ctx)
	if err != nil {
		return details, err
	}
	for i, u := range details.Users {
		details.Users[i].Boundary = cmp.Or(u.Boundary, m.boundaries[uniqueID("AIDA", u.UserID)])
		list, ok := cached[u.UserID]
		if !ok || relistKeys {
			_, name := splitARN(u.ARN)
			list, err = m.iam.accessKeys(ctx, name)
			if err != nil {
				return details, err
			}
		}
		keys[u.UserID] = list
	}
	if err := m.fetchAWSManaged(ctx, slices.Concat(details.Users, details.Groups, details.Roles)); err != nil {
		return details, err
	}
	m.keys = keys
	return details, nil
}

// fetchAWSManaged adds to m.awsManaged the AWS managed policies that the entities use and Meridian lacks.
func (m *accountMirror) fetchAWSManaged(ctx context.Context, entities []iamEntity) error {
	for _, e := range entities {
		for _, arn := range append(slices.Clip(e.Attached), e.Boundary) {
			if !isAWSManaged(arn) || isBuiltIn(arn) || m.awsManaged[arn] != "" {
				continue
			}
			var err error
			m.awsManaged[arn], err = m.iam.managedPolicy(ctx, arn)
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// warn logs the warnings that the previous sync did not have.
func (m *accountMirror) warn(warnings []string) {
	for _, w := range warnings {
		if !slices.Contains(m.warnings, w) {
			m.log.Warn("IAM mirror: " + w)
		}
	}
	m.warnings = warnings
}

// remember adds the access keys of the stored account to m.secrets, so that they survive a restart.
// IAM returns a secret only once.
func (m *accountMirror) remember(stored account) {
	for _, id := range stored.Revoked {
		if _, ok := m.secrets[id]; !ok {
			m.secrets[id] = ""
		}
	}
	for _, u := range stored.Users {
		for _, k := range u.Keys {
			m.secrets[k.ID] = k.Secret
		}
	}
}
