package readiness

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/control"
)

const (
	kmsSource = "kms.amazonaws.com"
	maxGroups = 20_000 // keeps the command below 200 MB
)

// add counts a record, and adds it to its group if it is a client's successful use of a key in the source Region.
func (c *check) add(r *record) {
	c.Records++
	if r.EventName == "AuditRecordsLost" || r.EventName == "AuditLogInterrupted" {
		c.Notes = append(c.Notes, "the audit log has lost records, so some requests were not evaluated")
	}
	op, ok := kmsapi.Lookup(r.EventName)
	usesKey := ok && (op.Kind == kmsapi.DataPlane || op.Name == "DescribeKey" || op.Name == "GetPublicKey")
	fromClient := r.EventSource == kmsSource && r.UserAgent != control.OperatorAgent // seeding is audited too
	if !usesKey || !fromClient || r.AWSRegion != c.Region || r.ErrorCode != "" {
		return
	}
	g, id := c.newGroup(r)
	c.From, c.To = min(cmp.Or(c.From, r.EventTime), r.EventTime), max(c.To, r.EventTime)
	switch {
	case c.groups[id] != nil:
		c.groups[id].Requests++
	case len(c.groups) < maxGroups:
		c.groups[id] = g
		c.Groups = append(c.Groups, g)
		if g.Result == "" {
			c.uses = append(c.uses, g.Keys...)
		}
	default:
		c.Requests[unknown]++
	}
}

// newGroup returns the group of a record, and a signature that is equal for all requests of that group.
func (c *check) newGroup(r *record) (g *Group, signature string) {
	who := &r.UserIdentity
	g = &Group{Requests: 1, Caller: cmp.Or(who.ARN, who.InvokedBy, "-"), Via: who.InvokedBy, Operation: r.EventName}
	q := region.RecordedRequest{Principal: who.ARN, Issuer: who.SessionContext.SessionIssuer.ARN, External: c.External}
	q.ViaService, _, _ = strings.Cut(who.InvokedBy, ".")
	g.callerID, _, _ = strings.Cut(who.PrincipalID, ":")
	switch named, _ := c.classes.Class(principalKey, who.ARN); {
	case strings.Contains(who.ARN, ":assumed-role/") && named == "": // no policy or grant names the session
		g.Caller = cmp.Or(q.Issuer, who.ARN)
	case who.Type == "AWSAccount":
		g.Caller, g.ownersCopy = g.callerID+" of account "+who.AccountID, true
		q.Principal = "arn:" + arn.PartitionOf(c.Region) + ":iam::" + who.AccountID + ":user/unnamed"
	}
	g.sessionPolicy = r.Meridian.SessionPolicy || (who.Type == "FederatedUser" && !c.External)
	g.Keys = []*Use{c.newUse(r, q, g.Operation, "")}
	if g.Operation == "ReEncrypt" { // needs two permissions instead
		g.Keys = []*Use{c.newUse(r, q, "ReEncryptFrom", "source"), c.newUse(r, q, "ReEncryptTo", "destination")}
	}
	g.Result, g.Reason = c.exclude(r, g)
	parts := []string{g.Caller, g.Via, g.Operation, g.Reason, strconv.FormatBool(g.sessionPolicy)}
	for _, u := range g.Keys {
		parts = append(parts, u.Name, u.ARN, strconv.FormatBool(u.lacksMaterial), strconv.FormatBool(u.incomplete))
		if g.Result != "" {
			clear(u.Context)
			continue
		}
		addFacts(r, g, u, c.External)
		parts = append(parts, c.keepTested(u)...)
	}
	return g, jsonText(parts)
}

// parameterKeys maps the request parameters that are condition keys to those keys.
var parameterKeys = map[string]string{
	"EncryptionAlgorithm": "kms:encryptionalgorithm", "EncapsulationAlgorithm": "kms:encapsulationalgorithm",
	"KeyAgreementAlgorithm": "kms:keyagreementalgorithm", "KeyPairSpec": "kms:datakeypairspec",
	"MacAlgorithm": "kms:macalgorithm", "MessageType": "kms:messagetype", "SigningAlgorithm": "kms:signingalgorithm",
}

// newUse finds the key and the parameters for one permission of a record. The parameters' names start with prefix.
func (c *check) newUse(r *record, q region.RecordedRequest, permission, prefix string) *Use {
	field := func(in map[string]any, name string) any {
		name = prefix + name
		return in[strings.ToLower(name[:1])+name[1:]]
	}
	q.Permission, q.Context, q.Facts = permission, map[string]string{}, map[string]string{}
	u := &Use{Context: q.Context, request: q}
	context := field(r.RequestParameters, "EncryptionContext")
	pairs, isObject := context.(map[string]any)
	u.incomplete = (r.RequestParameters == nil && permission != "GenerateRandom") || (context != nil && !isObject)
	for name, value := range pairs {
		u.Context[name] = fmt.Sprint(value)
	}
	op, _ := kmsapi.Lookup(r.EventName)
	input := op.New()
	for name, key := range parameterKeys {
		value, logged := field(r.RequestParameters, name).(string)
		if _, applies := kmsapi.Text(input, name); logged || applies {
			q.Facts[key] = value
		}
	}

	u.Name, _ = field(r.RequestParameters, "KeyId").(string)
	name, _ := arn.Parse(u.Name)
	account := cmp.Or(name.Account, r.UserIdentity.AccountID)
	u.key = arn.Key{Partition: arn.PartitionOf(c.Region), Region: c.Region, Account: account, ID: name.ID}
	if name.Form.IsAlias() {
		u.alias, q.Facts["kms:requestalias"] = name.ID, name.ID
		u.key = cmp.Or(c.source.find(u.key), new(regionalKey)).key
	}
	// If the alias has moved since the request, new data goes to its new key, but old data needs the old key.
	needsOldKey := slices.Contains(strings.Fields("Decrypt ReEncryptFrom Verify VerifyMac Decapsulate"), permission)
	followsAlias := u.alias != "" && u.key.ID != "" && !needsOldKey
	for i, resource := range r.Resources { // those of ReEncrypt are the source and then the destination
		used, err := arn.ParseKey(resource.ARN)
		isOurs := i == 0 || permission == "ReEncryptTo"
		if err == nil && isOurs && (!followsAlias || (i == len(r.Resources)-1 && c.retired(used))) {
			u.key = used
		}
	}
	if u.key.ID != "" {
		u.ARN = u.key.String()
	}
	material, _ := field(r.AdditionalEventData, "KeyMaterialId").(string)
	holds := func(k *regionalKey) bool { return k != nil && slices.Contains(k.Held, material) }
	u.lacksMaterial = needsOldKey && holds(c.source.find(u.key)) && !holds(c.target.find(u.key))
	return u
}

// retired reports whether a key has been disabled or deleted in the source Region.
func (c *check) retired(key arn.Key) bool {
	if k := c.source.find(key); k != nil {
		return strings.HasSuffix(k.State, "Disabled") || strings.Contains(k.State, "Delet") // or pending deletion
	}
	return !c.External // `seed from` may have left it out instead
}

// exclude returns the result and the reason for requests that are not evaluated, or empty strings.
func (c *check) exclude(r *record, g *Group) (result, reason string) {
	serviceLinked := strings.Contains(g.Keys[0].request.Issuer, ":role/aws-service-role/")
	if r.UserIdentity.Type == "AWSService" || serviceLinked || g.Via == "AWS Internal" || g.Via == g.Caller {
		return apart, "a service's own request"
	}
	isManaged := func(alias string) bool { return strings.HasPrefix(alias, arn.AWSAliasPrefix) }
	for _, u := range g.Keys {
		switch k := c.source.find(u.key); {
		case isManaged(u.alias), k != nil && slices.ContainsFunc(k.Aliases, isManaged):
			return apart, "AWS managed key"
		case u.ARN == "":
		case g.Via != "" && !arn.IsMultiRegion(u.key.ID): // the service's resources elsewhere have their own keys
			return apart, "a service's request with a single-Region key"
		case c.retired(u.key):
			return leftOut, "key since disabled or deleted"
		}
	}
	return "", ""
}

// addFacts adds the condition keys that describe the caller. An empty value is a fact that the record lacks.
func addFacts(r *record, g *Group, u *Use, external bool) {
	facts, who, session := u.request.Facts, &r.UserIdentity, &r.UserIdentity.SessionContext
	setIf := func(applies bool, value string, keys ...string) {
		for _, key := range keys {
			if applies {
				facts[key] = value
			}
		}
	}
	facts["aws:sourceip"], facts["aws:useragent"] = r.SourceIPAddress, r.UserAgent
	facts["aws:userid"] = who.PrincipalID
	_, notAnAddress := netip.ParseAddr(r.SourceIPAddress) // it can be a service's name
	setIf(notAnAddress != nil || r.VPCEndpointID != "", "", "aws:sourceip")
	setIf(who.Type == "AssumedRole", path.Base(who.ARN), "sts:rolesessionname")
	temporary := who.Type == "AssumedRole" || session.Attributes.CreationDate != ""
	setIf(temporary, session.Attributes.CreationDate, "aws:tokenissuetime")
	setIf(temporary, session.Attributes.MFAAuthenticated, "aws:multifactorauthpresent")
	setIf(session.SourceIdentity != "", session.SourceIdentity, "aws:sourceidentity")
	setIf(len(g.Keys) == 2, strconv.FormatBool(g.Keys[0].key == g.Keys[len(g.Keys)-1].key), "kms:reencryptonsamekey")
	setIf(r.Meridian.SessionTags || external, "", "aws:principaltag/")
	setIf(external, "", "aws:principalorg", "aws:resourceorg")
	setIf(r.AdditionalEventData["recipient"] != nil, "", "kms:recipientattestation:")
	setIf(g.Via != "", "", "aws:useragent")
	setIf(g.Via != "" && external, "", "aws:calledvia", "aws:sourcearn", "aws:sourceaccount", "aws:sourceorg")
	setIf(g.ownersCopy, "", "aws:principalarn", "aws:principaltype", "aws:username", "aws:sourceidentity",
		"aws:multifactorauth", "aws:tokenissuetime", "sts:")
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
