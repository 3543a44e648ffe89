package keyengine_test

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/family"
)

// model is a naive reference implementation of key behavior, without events, rows or a replication
// protocol. All replication happens at once in converge. TestAgainstTheModel compares it with the
// engine after every random step, so a bug must be in both to go unnoticed.
type model struct {
	now             int64
	keys            map[string]map[string]*modelKey   // by Region and key ID
	aliases         map[string]map[string]*modelAlias // by Region and alias name
	states          published
	deletedReplicas map[string]bool // "<Region> <key ID>" of deleted replicas not yet reported to the primary
}

type modelAlias struct {
	key              string
	created, updated int64
}

// modelShared is one Region's possibly stale copy of a multi-Region key's shared properties.
type modelShared struct {
	multi, external bool
	spec, usage     string
	primary         string
	members         []string // Regions with an existing or pending key, sorted
	materials       []modelMaterial
	current         string
	pending         string
	pendingAt       int64
	period          int // rotation period in days; 0 if disabled
	next            int64
}

type modelMaterial struct {
	id, rotationType string // rotationType is the rotation type; empty for initial and pending imported material
	rotated          int64
	text             string // description of imported material
}

// modelKey is the reference model's state for a key in one Region.
type modelKey struct {
	id      string
	managed bool
	modelShared
	state           string
	initialized     bool // false while a replica waits for its key material
	created         int64
	deletion        int64
	window          int
	text            string // key description
	policy          string
	tags            map[string]string
	held            map[string]int64 // expiry time of each material in this Region; 0 means never
	expired         map[string]int64 // expiry time of each material that has expired here
	grants          map[string]modelGrant
	handoffTo       string // target Region of a primary handoff in progress
	handoffAt       int64
	reports         map[string]modelReport   // last status that the primary received from each replica
	pendingReplicas map[string]modelSettings // initial settings of replicas not yet created
}

type modelGrant struct {
	grantee, retiring, name, constraints string
	ops                                  []string
	created                              int64
}

type modelReport struct {
	state string
	held  []string
}

type modelSettings struct {
	created      int64
	text, policy string
	tags         map[string]string
}

func newModel(regions []string) *model {
	m := &model{now: start, states: readPublished(), keys: map[string]map[string]*modelKey{}, aliases: map[string]map[string]*modelAlias{}, deletedReplicas: map[string]bool{}}
	for _, r := range regions {
		m.keys[r], m.aliases[r] = map[string]*modelKey{}, map[string]*modelAlias{}
	}
	return m
}

// modelCall is an API request for the model. Its generatedID is the ID that the engine gave the new
// key or grant.
type modelCall struct {
	op, region  string
	body        map[string]any
	generatedID string
}

func (c *modelCall) has(name string) bool { _, ok := c.body[name]; return ok }

func (c *modelCall) text(name string) string { s, _ := c.body[name].(string); return s }

func (c *modelCall) number(name string, otherwise int) int {
	if n, ok := c.body[name].(int); ok {
		return n
	}
	return otherwise
}

// apply runs a request against the model and returns the error code, or "" on success.
func (m *model) apply(c *modelCall) string {
	switch c.op {
	case "CreateKey":
		return m.createKey(c)
	case "CreateAlias", "UpdateAlias", "DeleteAlias":
		return m.alias(c)
	}
	if c.text("ReplicaRegion")+c.text("PrimaryRegion") == "nowhere" { // violates the service model's Region pattern
		return "ValidationException"
	}
	if c.op == "RetireGrant" && !strings.HasPrefix(c.text("KeyId"), "arn:") {
		return "NotFoundException"
	}
	k, code := m.find(c.region, c.text("KeyId"))
	if code == "" {
		code = m.stateError(k, c.op)
	}
	if code != "" {
		return code
	}
	switch c.op {
	case "UpdateKeyDescription":
		k.text = c.text("Description")
		return ""
	case "PutKeyPolicy":
		return k.putPolicy(c)
	case "TagResource", "UntagResource":
		return k.tag(c)
	case "EnableKey", "DisableKey", "ScheduleKeyDeletion", "CancelKeyDeletion":
		return m.changeState(k, c)
	case "EnableKeyRotation", "DisableKeyRotation", "RotateKeyOnDemand":
		return m.rotation(k, c)
	case "ReplicateKey", "UpdatePrimaryRegion":
		return m.multiRegion(k, c)
	case "ImportKeyMaterial":
		return m.importMaterial(k, c)
	case "DeleteImportedKeyMaterial":
		return m.deleteMaterial(k, c)
	case "CreateGrant", "RetireGrant", "RevokeGrant":
		return m.grant(k, c)
	}
	return "the model does not know " + c.op
}

// find looks up a key by ID or ARN and returns it, or the expected error code.
func (m *model) find(region, name string) (*modelKey, string) {
	if strings.HasPrefix(name, "alias/") {
		return nil, "InvalidArnException"
	}
	if arn, ok := strings.CutPrefix(name, "arn:aws:kms:"); ok {
		part := strings.SplitN(arn, ":", 3)
		switch {
		case len(part) < 3 || !strings.HasPrefix(part[2], "key/"):
			return nil, "InvalidArnException"
		case part[0] != region:
			return nil, "NotFoundException"
		case part[1] != account:
			return nil, "AccessDeniedException"
		}
		name = part[2][len("key/"):]
	}
	if k := m.keys[region][name]; k != nil {
		return k, ""
	}
	return nil, "NotFoundException"
}

func (k *modelKey) updating() bool { return k.handoffTo != "" }

func (k *modelKey) shown() string {
	if k.updating() {
		return "Updating"
	}
	return k.state
}

// stateError returns the error code that AWS's key state table gives for op on k, or "" if op is
// allowed.
func (m *model) stateError(k *modelKey, op string) string {
	if k.managed && slices.Contains([]string{
		"EnableKey", "DisableKey", "ScheduleKeyDeletion", "CancelKeyDeletion", "UpdateKeyDescription", "PutKeyPolicy",
		"TagResource", "UntagResource", "CreateAlias", "UpdateAlias", "ReplicateKey", "UpdatePrimaryRegion",
		"EnableKeyRotation", "DisableKeyRotation", "RotateKeyOnDemand", "ImportKeyMaterial", "DeleteImportedKeyMaterial",
	}, op) {
		return "AccessDeniedException"
	}
	if op == "RotateKeyOnDemand" && k.updating() { // deliberate deviation: no rotation during a primary handoff
		return "KMSInvalidStateException"
	}
	outcome, wrongKind := m.states.cell(op, k.shown())
	if wrongKind != "" && outcome == "ok" && k.unsupported(op) { // if both apply, AWS reports the state error
		return "UnsupportedOperationException"
	}
	switch outcome {
	case "e1":
		return "DisabledException"
	case "e3", "e4", "e5", "e14", "e15":
		return "KMSInvalidStateException"
	}
	return "" // allowed; the caller checks key type errors (e6, e7, e9)
}

// unsupported reports whether the key's origin or spec rules out a rotation or import operation.
func (k *modelKey) unsupported(op string) bool {
	if op == "DisableKeyRotation" { // a no-op for key specs without rotation
		return k.external
	}
	if strings.HasSuffix(op, "KeyRotation") {
		return k.external || k.spec != "SYMMETRIC_DEFAULT"
	}
	return !k.external
}

func (m *model) createKey(c *modelCall) string {
	spec, usage, external := c.text("KeySpec"), c.text("KeyUsage"), c.text("Origin") == "EXTERNAL"
	if spec == "" {
		spec = "SYMMETRIC_DEFAULT"
	}
	if usage == "" && spec == "SYMMETRIC_DEFAULT" {
		usage = "ENCRYPT_DECRYPT"
	}
	if !slices.Contains(map[string][]string{
		"SYMMETRIC_DEFAULT": {"ENCRYPT_DECRYPT"}, "RSA_2048": {"ENCRYPT_DECRYPT", "SIGN_VERIFY"},
		"ECC_NIST_P256": {"SIGN_VERIFY", "KEY_AGREEMENT"}, "HMAC_256": {"GENERATE_VERIFY_MAC"},
	}[spec], usage) {
		return "ValidationException"
	}
	tags, code := tagsGiven(c)
	if code != "" {
		return code
	}
	multi, _ := c.body["MultiRegion"].(bool)
	k := &modelKey{
		id: c.generatedID, state: "Enabled", initialized: true, created: m.now, text: c.text("Description"), policy: c.text("Policy"), tags: tags,
		modelShared: modelShared{multi: multi, external: external, spec: spec, usage: usage, primary: c.region, members: []string{c.region}},
		held:        map[string]int64{}, expired: map[string]int64{}, grants: map[string]modelGrant{},
		reports: map[string]modelReport{}, pendingReplicas: map[string]modelSettings{},
	}
	if external {
		k.state = "PendingImport"
	} else {
		material := c.body["material"].(string)
		k.held[material], k.current, k.materials = 0, material, []modelMaterial{{id: material}}
	}
	m.keys[c.region][k.id] = k
	return ""
}

func tagsGiven(c *modelCall) (map[string]string, string) {
	tags := map[string]string{}
	given, _ := c.body["Tags"].([]map[string]string)
	for _, t := range given {
		if _, twice := tags[t["TagKey"]]; twice || strings.HasPrefix(strings.ToLower(t["TagKey"]), "aws:") {
			return nil, "TagException"
		}
		tags[t["TagKey"]] = t["TagValue"]
	}
	return tags, ""
}

func (k *modelKey) tag(c *modelCall) string {
	tags, code := tagsGiven(c)
	if code != "" {
		return code
	}
	maps.Copy(k.tags, tags)
	gone, _ := c.body["TagKeys"].([]string)
	for _, key := range gone {
		if strings.HasPrefix(strings.ToLower(key), "aws:") {
			return "TagException"
		}
	}
	for _, key := range gone {
		delete(k.tags, key)
	}
	return ""
}

func (k *modelKey) putPolicy(c *modelCall) string {
	switch {
	case c.has("PolicyName") && c.text("PolicyName") != "default":
		return "ValidationException"
	case !strings.HasPrefix(c.text("Policy"), "{"):
		return "MalformedPolicyDocumentException"
	}
	k.policy = c.text("Policy")
	return ""
}

func (m *model) alias(c *modelCall) string {
	name, here := c.text("AliasName"), m.aliases[c.region]
	a := here[name]
	switch {
	case !strings.HasPrefix(name, "alias/"):
		return "ValidationException"
	case strings.HasPrefix(name, "alias/aws/"):
		return "NotAuthorizedException"
	case c.op != "CreateAlias" && a == nil:
		return "NotFoundException"
	}
	if c.op == "DeleteAlias" {
		delete(here, name)
		return ""
	}
	if strings.Contains(c.text("TargetKeyId"), "alias/") {
		return "ValidationException"
	}
	k, code := m.find(c.region, c.text("TargetKeyId"))
	if code == "" {
		code = m.stateError(k, c.op)
	}
	switch {
	case code != "":
		return code
	case c.op == "CreateAlias" && a != nil:
		return "AlreadyExistsException"
	case c.op == "CreateAlias":
		here[name] = &modelAlias{key: k.id, created: m.now, updated: m.now}
		return ""
	}
	if old := m.keys[c.region][a.key]; old.usage != k.usage || (old.spec == "RSA_2048") != (k.spec == "RSA_2048") {
		return "ValidationException" // among the model's specs, only RSA shares a usage with another key type
	}
	a.key, a.updated = k.id, m.now
	return ""
}

func (m *model) changeState(k *modelKey, c *modelCall) string {
	switch c.op {
	case "EnableKey":
		if !k.initialized || k.external && !k.usable() {
			return "KMSInvalidStateException"
		}
		k.state = "Enabled"
	case "DisableKey":
		k.state = "Disabled"
	case "CancelKeyDeletion":
		k.state, k.deletion, k.window = "Disabled", 0, 0
		if k.external && k.initialized && !k.usable() {
			k.state = "PendingImport"
		}
	case "ScheduleKeyDeletion":
		days := c.number("PendingWindowInDays", 30)
		if days < 7 || days > 30 {
			return "ValidationException"
		}
		k.window = days
		if k.primary == c.region && len(k.members) > 1 {
			k.state = "PendingReplicaDeletion"
			return ""
		}
		k.state, k.deletion = "PendingDeletion", m.now+int64(days)*day
	}
	return ""
}

// usable reports whether an imported key has all its material in this Region, apart from material
// pending rotation.
func (k *modelKey) usable() bool {
	for _, mat := range k.materials {
		if _, here := k.held[mat.id]; !here && mat.id != k.pending {
			return false
		}
	}
	return k.current != ""
}

// use returns the error code that Encrypt would return for k, or "" on success.
func (m *model) use(k *modelKey) string {
	if k.usage != "ENCRYPT_DECRYPT" {
		return "InvalidKeyUsageException"
	}
	if code := m.stateError(k, "Encrypt"); code != "" {
		return code
	}
	for id, until := range k.held {
		if until != 0 && until <= m.now && id != k.pending {
			return "KMSInvalidStateException"
		}
	}
	return ""
}

func (m *model) rotation(k *modelKey, c *modelCall) string {
	switch {
	case k.spec != "SYMMETRIC_DEFAULT" && c.op != "DisableKeyRotation", k.external && c.op != "RotateKeyOnDemand", k.primary != c.region:
		return "UnsupportedOperationException"
	}
	switch c.op {
	case "EnableKeyRotation":
		if days := c.number("RotationPeriodInDays", cmp.Or(k.period, 365)); days != k.period {
			k.period, k.next = days, m.now+int64(days)*day
		}
		return ""
	case "DisableKeyRotation":
		k.period, k.next = 0, 0
		return ""
	}
	rotations := 0
	for _, mat := range k.materials {
		if mat.rotationType == "ON_DEMAND" {
			rotations++
		}
		if mat.rotationType == "ON_DEMAND" && mat.id == k.pending { // the request joins the rotation in progress
			return ""
		}
	}
	switch {
	case !k.external && k.pending != "":
		return "ConflictException"
	case k.period > 0 && k.next-m.now < 20*60*1000:
		return "ConflictException"
	case rotations >= 25:
		return "LimitExceededException"
	case k.external && (k.pending == "" || !k.everywhere(c.region, k.pending)):
		return "KMSInvalidStateException"
	case k.external:
		k.activate(m.now)
		k.expire(m.now)
		return ""
	}
	m.startRotation(k, c.region, c.body["material"].(string), "ON_DEMAND")
	return ""
}

func (m *model) startRotation(k *modelKey, region, material, rotationType string) {
	k.materials = append(slices.Clone(k.materials), modelMaterial{id: material, rotationType: rotationType})
	k.pending, k.pendingAt, k.held[material] = material, m.now, 0
	if rotationType == "AUTOMATIC" {
		k.next = m.now + int64(k.period)*day
	}
	if k.everywhere(region, material) {
		k.activate(m.now)
	}
}

// everywhere reports whether the primary knows that every Region of the key has the material.
func (k *modelKey) everywhere(region, material string) bool {
	if _, here := k.held[material]; !here || k.primary != region {
		return false
	}
	for _, r := range k.members {
		if r != region && !slices.Contains(k.reports[r].held, material) {
			return false
		}
	}
	return true
}

// activate completes a rotation by making the pending key material current.
func (k *modelKey) activate(now int64) {
	k.materials = slices.Clone(k.materials)
	for i := range k.materials {
		if mat := &k.materials[i]; mat.id == k.pending {
			mat.rotated = now
			if k.external {
				mat.rotationType = "ON_DEMAND"
			}
		}
	}
	k.current, k.pending, k.pendingAt = k.pending, "", 0
}

func (m *model) multiRegion(k *modelKey, c *modelCall) string {
	to := c.text("ReplicaRegion") + c.text("PrimaryRegion")
	switch {
	case !k.multi:
		return "UnsupportedOperationException"
	case c.op == "ReplicateKey" && k.primary != c.region:
		return "UnsupportedOperationException"
	case c.op == "UpdatePrimaryRegion":
		return m.updatePrimary(k, c.region, to)
	case to == "cn-north-1", to == c.region:
		return "ValidationException"
	}
	tags, code := tagsGiven(c)
	switch {
	case code != "":
		return code
	case slices.Contains(k.members, to):
		return "AlreadyExistsException"
	}
	k.members = slices.Sorted(slices.Values(append(slices.Clone(k.members), to)))
	k.pendingReplicas[to] = modelSettings{created: m.now, text: c.text("Description"), policy: c.text("Policy"), tags: tags}
	return ""
}

func (m *model) updatePrimary(k *modelKey, region, to string) string {
	report, reported := k.reports[to]
	switch {
	case k.updating() && k.handoffTo == to:
		return ""
	case k.updating(), k.primary != region:
		return "KMSInvalidStateException"
	case to == region:
		return ""
	case !slices.Contains(k.members, to):
		return "ValidationException"
	case reported && report.state == "Disabled":
		return "DisabledException"
	case !reported || report.state != "Enabled":
		return "KMSInvalidStateException"
	}
	k.handoffTo, k.handoffAt = to, m.now
	return ""
}

// importedID derives the ID of imported material from the key ID and the material's bytes.
func importedID(key string, bytes []byte) string {
	return family.MaterialID(sha256.Sum256(fmt.Append(nil, key, bytes))).String()
}

func (k *modelKey) knows(id string) bool {
	return slices.ContainsFunc(k.materials, func(mat modelMaterial) bool { return mat.id == id })
}

func (m *model) importMaterial(k *modelKey, c *modelCall) string {
	symmetric, kind := k.spec == "SYMMETRIC_DEFAULT", c.text("ImportType")
	until, dated := c.body["ValidTo"].(int64)
	forever := c.text("ExpirationModel") == "KEY_MATERIAL_DOES_NOT_EXPIRE"
	until *= 1000
	id := importedID(k.id, c.body["EncryptedKeyMaterial"].([]byte))
	asNew := kind == "NEW_KEY_MATERIAL" || kind == "" && len(k.materials) == 0 && !c.has("KeyMaterialId")
	switch {
	case !k.external:
		return "UnsupportedOperationException"
	case !symmetric && (kind != "" || c.has("KeyMaterialId") || c.has("KeyMaterialDescription")),
		kind == "NEW_KEY_MATERIAL" && c.has("KeyMaterialId"),
		forever == dated,
		dated && (until <= m.now || until > m.now+365*day):
		return "ValidationException"
	case k.primary != c.region && (kind == "NEW_KEY_MATERIAL" || c.has("KeyMaterialDescription")):
		return "ValidationException"
	case c.has("KeyMaterialId") && c.text("KeyMaterialId") != id, asNew == k.knows(id):
		return "IncorrectKeyMaterialException"
	case asNew && k.pending != "":
		return "KMSInvalidStateException"
	}
	if asNew {
		k.materials = append(slices.Clone(k.materials), modelMaterial{id: id})
		if k.current == "" {
			k.current = id
		} else {
			k.pending = id
		}
	}
	k.held[id] = until
	delete(k.expired, id)
	if c.has("KeyMaterialDescription") {
		k.materials = slices.Clone(k.materials)
		i := slices.IndexFunc(k.materials, func(mat modelMaterial) bool { return mat.id == id })
		k.materials[i].text = c.text("KeyMaterialDescription")
	}
	enables := k.state == "PendingImport" || k.state == "Disabled" && id != k.pending
	if enables && k.usable() {
		k.state = "Enabled"
	}
	return ""
}

func (m *model) deleteMaterial(k *modelKey, c *modelCall) string {
	id := k.current
	if c.has("KeyMaterialId") {
		id = c.text("KeyMaterialId")
	}
	switch {
	case !k.external:
		return "UnsupportedOperationException"
	case c.has("KeyMaterialId") && !k.knows(id):
		return "ValidationException"
	}
	if id != "" && id == k.pending && k.primary == c.region {
		k.materials = slices.DeleteFunc(slices.Clone(k.materials), func(mat modelMaterial) bool { return mat.id == id })
		k.pending = ""
	}
	k.mayLoseMaterial(func() { delete(k.held, id) })
	return ""
}

// mayLoseMaterial runs a change and moves an imported key to PendingImport if the change removed
// material that it needs.
func (k *modelKey) mayLoseMaterial(what func()) {
	before := k.usable()
	what()
	if k.external && before && !k.usable() && (k.state == "Enabled" || k.state == "Disabled") {
		k.state = "PendingImport"
	}
}
