package readiness

import (
	"cmp"
	"hash/maphash"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/cloudtrail"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
)

const (
	kmsSource = "kms.amazonaws.com"

	// Limits on memory. Auxiliary groups have their own, so that they cannot make other requests unknown.
	maxGroups          = 20_000
	maxAuxiliaryGroups = 10_000
	maxEvents          = 500_000 // that are remembered to recognize repetitions

	// Reasons for not evaluating a request.
	servicesOwn          = "a service's own request"
	servicesSingleRegion = "a service's request with a single-Region key"
)

// add counts a record, and adds it to its group if it is a successful use of a key in the source Region.
func (c *check) add(r *record) {
	c.Records++
	if r.EventName == "AuditRecordsLost" || r.EventName == "AuditLogInterrupted" {
		c.Notes = append(c.Notes, "the audit log has lost records, so some requests were not evaluated")
	}
	op, ok := kmsapi.Lookup(r.EventName)
	fromClient := r.EventSource == kmsSource && r.UserAgent != adminapi.OperatorAgent // seeding is audited too
	// A network activity record repeats a request, as its VPC endpoint saw it.
	duplicate := r.EventType == "AwsVpceEvent" || r.EventCategory == "NetworkActivity"
	if !ok || !fromClient || duplicate || r.AWSRegion != c.Source || r.ErrorCode != "" {
		return
	}
	g, id := c.newGroup(r)
	if !slices.ContainsFunc(g.Keys, func(u *Use) bool { return c.reports(c.source.find(u.key)) }) {
		return
	}
	repeated := c.noteEvent(r.EventID, id)
	if repeated {
		return
	}
	usesKey := op.Kind == kmsapi.DataPlane ||
		slices.Contains([]string{"DescribeKey", "GetPublicKey", "CreateGrant"}, op.Name)
	if !usesKey {
		isCopy := g.crossAccountRecord && !c.External // the audit log has the caller's record too
		if !isCopy && (g.Keys[0].ARN != "" || g.Keys[0].Name != "") {
			c.OtherOperations[op.Name]++
		}
		return
	}
	c.From, c.To = min(cmp.Or(c.From, r.EventTime), r.EventTime), max(c.To, r.EventTime)
	switch {
	case c.groups[id] != nil:
		c.groups[id].Requests++
	case g.isGrantOrService() && c.auxiliary == maxAuxiliaryGroups:
		c.Requests[notCounted]++
	case !g.isGrantOrService() && len(c.groups)-c.auxiliary == maxGroups:
		c.Requests[unknown]++
	default:
		c.groups[id] = g
		c.Groups = append(c.Groups, g)
		if g.isGrantOrService() {
			c.auxiliary++
		}
	}
}

// noteEvent remembers an event, and reports whether another log file has had it already. Only an event of the same
// group counts as the same, so a reused ID can change a number, but never a result.
func (c *check) noteEvent(eventID, signature string) (repeated bool) {
	if eventID == "" || !c.External {
		return false
	}
	hash := maphash.Comparable(c.seed, [2]string{eventID, signature})
	repeated = c.events[hash]
	if len(c.events) < maxEvents {
		c.events[hash] = true
	}
	return repeated
}

// newGroup returns the group of a record, and a signature that is equal for all requests of that group.
func (c *check) newGroup(r *record) (g *Group, signature string) {
	who := &r.UserIdentity
	g = &Group{Requests: 1, Caller: cmp.Or(who.ARN, who.InvokedBy, "-"), Via: who.InvokedBy, Operation: r.EventName}
	g.callerID, _, _ = strings.Cut(who.PrincipalID, ":")
	switch named, _ := c.classes.Class(principalKey, who.ARN); {
	case strings.Contains(who.ARN, ":assumed-role/") && named == "": // no policy or grant names the session
		g.Caller = cmp.Or(who.SessionContext.SessionIssuer.ARN, who.ARN)
	case r.OwnersCopy():
		g.Caller, g.crossAccountRecord = g.callerID+" of account "+who.AccountID, true
	}
	g.sessionPolicy = r.Meridian.SessionPolicy || (who.Type == "FederatedUser" && !c.External)
	g.byService = who.Type == "AWSService" || isServiceLinked(r) || g.Via == g.Caller
	for _, q := range r.Requests(c.External) {
		if q.Permission == "CreateGrant" {
			grant, _ := audit.Input(r.EventName, r.Parameters()).(*kmsapi.CreateGrantRequest)
			q.NewGrant = cmp.Or(grant, new(kmsapi.CreateGrantRequest))
			q.Context = constrainedPairs(q.NewGrant.Constraints)
			q.Incomplete = len(q.NewGrant.Operations) == 0
		}
		if who.Type == "AWSService" && c.External { // the record lacks the caller's account and kms:ViaService
			q.Facts["kms:calleraccount"], q.Facts["kms:viaservice"] = "", ""
		}
		u := c.newUse(q)
		// The Lambda runtime decrypts a function's variables as the function's role, without invokedBy.
		u.viaService = g.byService || g.Via != "" || q.Context["aws:lambda:FunctionArn"] != ""
		g.Keys = append(g.Keys, u)
	}
	if len(g.Keys) == 2 { // an alias may have moved since
		for _, u := range g.Keys {
			u.request.Facts["kms:reencryptonsamekey"] = strconv.FormatBool(g.Keys[0].key == g.Keys[1].key)
		}
	}
	g.Result, g.Reason = c.exclude(r, g)
	parts := []string{g.Caller, g.Via, g.Operation, g.Reason, strconv.FormatBool(g.sessionPolicy)}
	for _, u := range g.Keys {
		parts = append(parts, u.Name, u.ARN, strconv.FormatBool(u.lacksMaterial), strconv.FormatBool(u.incomplete))
		parts = append(parts, u.request.ViaService, strconv.FormatBool(u.viaService))
		if g.Result != "" {
			clear(u.Context)
			continue
		}
		parts = append(parts, c.keepTested(u)...)
		if u.request.NewGrant != nil {
			parts = append(parts, c.grantClasses(u.request.NewGrant)...)
			parts = append(parts, c.grantClasses(c.moveGrant(*u.request.NewGrant, u.viaService))...)
		}
	}
	return g, jsonText(parts)
}

func isServiceLinked(r *record) bool {
	return strings.Contains(r.UserIdentity.SessionContext.SessionIssuer.ARN, ":role/aws-service-role/")
}

// grantClasses returns the properties of a new grant that policies and grants test, except its encryption context.
func (c *check) grantClasses(r *kmsapi.CreateGrantRequest) []string {
	class := func(key string, value *string) string {
		name, _ := c.classes.Class(key, text(value))
		return strconv.FormatBool(value != nil) + name
	}
	constraints := cmp.Or(r.Constraints, new(kmsapi.GrantConstraints))
	return []string{
		jsonText(slices.Sorted(slices.Values(r.Operations))),
		class("kms:GranteePrincipal", r.GranteePrincipal),
		class("kms:GranteeServicePrincipal", r.GranteeServicePrincipal),
		class("kms:RetiringPrincipal", r.RetiringPrincipal),
		class("kms:RetiringServicePrincipal", r.RetiringServicePrincipal),
		text(constraints.SourceArn),
		strconv.Itoa(len(constraints.EncryptionContextEquals)),
		strconv.Itoa(len(constraints.EncryptionContextSubset)),
	}
}

// newUse finds the key that a request would use now.
func (c *check) newUse(r cloudtrail.Request) *Use {
	u := &Use{Name: r.Name, Context: r.Context, request: r.RecordedRequest, incomplete: r.Incomplete}
	u.key, _ = arn.ParseKey(r.Key)
	needsOldKey := slices.Contains(strings.Fields("Decrypt ReEncryptFrom Verify VerifyMac Decapsulate"), r.Permission)
	if alias, err := arn.Parse(r.Alias); err == nil {
		u.alias = alias.ID
		// If the alias has moved since the request, new data goes to its new key, but old data needs the old key.
		current := c.source.find(arn.Key{Account: alias.Account, ID: alias.ID})
		followsAlias := r.Key == "" || (!needsOldKey && !c.retired(u.key))
		if current != nil && followsAlias {
			u.key = current.key
		}
	}
	if u.key.ID != "" {
		u.ARN = u.key.String()
	}
	holds := func(k *regionalKey) bool { return k != nil && slices.Contains(k.Held, r.Material) }
	u.lacksMaterial = needsOldKey && holds(c.source.find(u.key)) && !holds(c.target.find(u.key))
	return u
}

// retired reports whether a key has been disabled or deleted in the source Region.
func (c *check) retired(key arn.Key) bool {
	if k := c.source.find(key); k != nil {
		isDeleted := strings.Contains(k.State, "Delet") // or pending deletion
		return isDeleted || strings.HasSuffix(k.State, keystate.Disabled)
	}
	return !c.maybeOmitted && c.knownIDs[key.Account]
}

// exclude returns the result and the reason for requests that are not evaluated, or empty strings.
func (c *check) exclude(r *record, g *Group) (result, reason string) {
	_, isService := serviceName(g.Keys[0].request.Principal)
	identified := isService || isServiceLinked(r)
	singleRegion := slices.ContainsFunc(g.Keys, func(u *Use) bool { return !arn.IsMultiRegion(u.key.ID) })
	if g.byService && (!identified || singleRegion) {
		return notCounted, servicesOwn
	}
	isManaged := func(alias string) bool { return strings.HasPrefix(alias, arn.AWSAliasPrefix) }
	for _, u := range g.Keys {
		switch k := c.source.find(u.key); {
		case isManaged(u.alias), k != nil && slices.ContainsFunc(k.Aliases, isManaged):
			return notCounted, "AWS managed key"
		case c.External && !c.knownIDs[u.key.Account] && !c.knownIDs[u.key.ID] && !c.knownIDs[r.UserIdentity.AccountID]:
			return notCounted, "caller and key of other accounts" // as in an organization's trail
		case u.ARN == "":
		case u.viaService && !arn.IsMultiRegion(u.key.ID): // the service's resources elsewhere have their own keys
			return notCounted, servicesSingleRegion
		case c.retired(u.key):
			return keyRetired, "key since disabled or deleted"
		}
	}
	return "", ""
}

// keepTested removes the facts and context pairs that no policy or grant tests, and returns the
// classes of the others. If only the names in a context are tested, it keeps one name of each class.
func (c *check) keepTested(u *Use) (parts []string) {
	for key, value := range u.request.Facts {
		class, tested := c.classes.Class(key, value)
		switch isPrefix := strings.HasSuffix(key, ":") || strings.HasSuffix(key, "/"); {
		case value == "" && (tested || isPrefix):
			parts = append(parts, key+" unknown")
		case tested:
			parts = append(parts, key+"="+class)
		case value != "":
			delete(u.request.Facts, key)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(u.Context)) {
		class, valueTested := c.classes.Class(contextKey+name, u.Context[name])
		if moved := c.moveValue(name, u.Context[name]); u.viaService && moved != u.Context[name] {
			movedClass, _ := c.classes.Class(contextKey+name, moved)
			class += "\x00moved " + movedClass
			u.contextRewritten = u.contextRewritten || !lostResource.MatchString(name)
		}
		nameClass, nameTested := c.classes.Class(contextNamesKey, name)
		switch {
		case valueTested:
			parts = append(parts, strconv.Quote(name)+class)
		case nameTested && !slices.Contains(parts, "name "+nameClass):
			parts = append(parts, "name "+nameClass)
		default:
			delete(u.Context, name)
		}
	}
	slices.Sort(parts)
	return parts
}
