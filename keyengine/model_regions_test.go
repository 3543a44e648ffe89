package keyengine_test

import (
	"fmt"
	"maps"
	"slices"
)

// grant models CreateGrant, RetireGrant and RevokeGrant, and returns the expected error code.
func (m *model) grant(k *modelKey, c *modelCall) string {
	if c.op != "CreateGrant" {
		id := c.text("GrantId")
		if len(id) != 64 {
			return "InvalidGrantIdException"
		}
		if _, there := k.grants[id]; !there {
			return map[string]string{"RetireGrant": "AccessDeniedException", "RevokeGrant": "NotFoundException"}[c.op]
		}
		if dry, _ := c.body["DryRun"].(bool); dry {
			return "DryRunOperationException"
		}
		delete(k.grants, id)
		return ""
	}
	g := modelGrant{grantee: c.text("GranteePrincipal"), retiring: c.text("RetiringPrincipal"), name: c.text("Name"), created: m.now}
	constraints, _ := c.body["Constraints"].(map[string]map[string]string)
	if len(constraints) > 0 {
		g.constraints = fmt.Sprint(constraints)
	}
	if g.grantee == "nobody" {
		return "InvalidArnException"
	}
	g.ops, _ = c.body["Operations"].([]string)
	for _, op := range g.ops {
		encrypts := op == "Encrypt" || op == "Decrypt" || op == "GenerateDataKey"
		if encrypts && k.usage != "ENCRYPT_DECRYPT" || op == "GenerateDataKey" && k.spec == "RSA_2048" || op == "Sign" && k.usage != "SIGN_VERIFY" {
			return "ValidationException"
		}
	}
	if len(constraints) > 0 && k.spec != "SYMMETRIC_DEFAULT" {
		return "ValidationException"
	}
	for _, old := range k.grants {
		if g.name != "" && old.name == g.name && old.grantee == g.grantee && old.retiring == g.retiring && old.constraints == g.constraints &&
			slices.Equal(slices.Sorted(slices.Values(old.ops)), slices.Sorted(slices.Values(g.ops))) {
			return ""
		}
	}
	k.grants[c.generatedID] = g
	return ""
}

// createManaged models the creation of the AWS managed key for alias/aws/s3.
func (m *model) createManaged(region, id, material string) {
	k := &modelKey{
		id: id, managed: true, state: "Enabled", initialized: true, created: m.now,
		modelShared: modelShared{
			spec: "SYMMETRIC_DEFAULT", usage: "ENCRYPT_DECRYPT", primary: region, members: []string{region},
			materials: []modelMaterial{{id: material}}, current: material, period: 365, next: m.now + 365*day,
		},
		held: map[string]int64{material: 0}, expired: map[string]int64{}, grants: map[string]modelGrant{},
	}
	m.keys[region][id] = k
	m.aliases[region]["alias/aws/s3"] = &modelAlias{key: id, created: m.now, updated: m.now}
}

// due runs a key's scheduled work in the model and reports whether anything changed.
func (m *model) due(region string, k *modelKey, material string) bool {
	did := false
	if k.state == "PendingDeletion" && m.now >= k.deletion {
		m.deleteKey(region, k)
		return true
	}
	if k.updating() && m.now >= k.handoffAt+30_000 {
		k.handoffTo, did = "", true
	}
	if !k.updating() && k.expire(m.now) {
		did = true
	}
	if k.primary == region && k.state == "Enabled" && !k.updating() && k.period > 0 && k.pending == "" && m.now >= k.next {
		m.startRotation(k, region, material, "AUTOMATIC")
		did = true
	}
	return did
}

// expire erases expired imported material, except that which is pending rotation, and reports whether there was any.
func (k *modelKey) expire(now int64) bool {
	before := len(k.held)
	k.mayLoseMaterial(func() {
		for id, until := range k.held {
			if id != k.pending && until != 0 && until <= now {
				k.expired[id] = until
				delete(k.held, id)
			}
		}
	})
	return len(k.held) < before
}

// deleteKey removes a key and its aliases from the model.
func (m *model) deleteKey(region string, k *modelKey) {
	delete(m.keys[region], k.id)
	maps.DeleteFunc(m.aliases[region], func(_ string, a *modelAlias) bool { return a.key == k.id })
	if k.primary != region {
		m.deletedReplicas[region+" "+k.id] = true
	}
}

// primaryOf returns the primary of the key id and its Region, or a nil key if there is none.
func (m *model) primaryOf(id string) (region string, k *modelKey) {
	for region, keys := range m.keys {
		if k := keys[id]; k != nil && k.primary == region {
			return region, k
		}
	}
	return "", nil
}

// announce models a Region receiving a new replica's key record without the key material.
func (m *model) announce(primary *modelKey, region string) {
	settings := primary.pendingReplicas[region]
	k := &modelKey{
		id: primary.id, state: "Creating", created: settings.created, text: settings.text, policy: settings.policy, tags: maps.Clone(settings.tags), modelShared: primary.modelShared,
		held: map[string]int64{}, expired: map[string]int64{}, grants: map[string]modelGrant{},
		reports: map[string]modelReport{}, pendingReplicas: map[string]modelSettings{},
	}
	m.keys[region][k.id] = k
	if k.external { // imported material is never replicated, so creation completes now
		k.complete()
	}
}

func (k *modelKey) complete() {
	if k.initialized {
		return
	}
	k.initialized = true
	if k.state != "Creating" {
		return
	}
	if k.state = "Enabled"; k.external {
		k.state = "PendingImport"
	}
}

// converge models the delivery of all pending replication messages for the key id.
func (m *model) converge(id string) {
	region, p := m.primaryOf(id)
	if p == nil || !p.multi {
		return
	}
	for _, r := range slices.Clone(p.members) {
		if m.deletedReplicas[r+" "+id] {
			delete(m.deletedReplicas, r+" "+id)
			delete(p.reports, r)
			p.members = slices.DeleteFunc(slices.Clone(p.members), func(other string) bool { return other == r })
		} else if m.keys[r][id] == nil {
			m.announce(p, r)
		}
		delete(p.pendingReplicas, r)
	}
	if p.pending != "" && !p.external { // every replica now has the pending material
		p.activate(m.now)
	}
	if p.state == "PendingReplicaDeletion" && len(p.members) == 1 {
		p.state, p.deletion = "PendingDeletion", m.now+int64(p.window)*day
	}
	if to := p.handoffTo; to != "" {
		p.handoffTo = ""
		if k := m.keys[to][id]; k != nil { // the target applies the key record before it consents to the handoff
			m.replicate(k, p)
			if k.state == "Enabled" && k.initialized {
				p.primary, region = to, to
			}
		}
	}
	for _, r := range p.members {
		if r != region {
			m.replicate(m.keys[r][id], p)
		}
	}
	if old := p; old.primary != old.regionIn(m) { // the primary has moved to another Region
		p = m.keys[region][id]
		m.replicate(p, old)
		old.reports = map[string]modelReport{}
	}
	for _, r := range p.members {
		if r != region {
			k := m.keys[r][id]
			p.reports[r] = modelReport{state: k.state, held: slices.Collect(maps.Keys(k.held))}
		}
	}
}

// regionIn returns the Region of the model that contains k.
func (k *modelKey) regionIn(m *model) string {
	for region, keys := range m.keys {
		if keys[k.id] == k {
			return region
		}
	}
	return ""
}

// replicate copies the shared state of the primary to the replica k.
func (m *model) replicate(k, primary *modelKey) {
	if k == primary {
		return
	}
	k.mayLoseMaterial(func() {
		k.modelShared = primary.modelShared
		if !k.external { // AWS_KMS material is replicated with the key record
			for id := range primary.held {
				k.held[id] = 0
			}
			k.complete()
			return
		}
		maps.DeleteFunc(k.held, func(id string, _ int64) bool { return !k.knows(id) })
	})
}
