package stack

// Some of moto's services use its own KMS, which clients cannot reach because Meridian serves KMS. They
// create default keys there, and look up the keys that requests name. This file translates between the
// two sets of keys. A key in the backend stands for a key in Meridian if it has one of two aliases:
//
//   - alias/aws/SERVICE stands for Meridian's AWS managed key with that alias.
//   - alias/meridian/ID is a proxy key, which Meridian creates for its key with that ID.

import (
	"bytes"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
)

const proxyAliasPrefix = "alias/meridian/"

var keyARNPattern = regexp.MustCompile(`arn:aws[a-z-]*:kms:[a-z0-9-]+:\d{12}:key/[a-z0-9-]+`)

// translateKeys prepares the translation of key ARNs, for the services whose keys moto manages.
func (c *call) translateKeys() error {
	switch c.service {
	case "dynamodb": // only descriptions of tables, never items
		describesTable := strings.HasSuffix(c.operation, "Table") || strings.HasPrefix(c.operation, "RestoreTable")
		if describesTable || strings.HasSuffix(c.operation, "Backup") {
			c.onResponse(c.translateResponse)
		}
	case "ec2", "rds", "ses":
		if !isQuery(c.r) {
			return nil
		}
		if err := c.readForm(); err != nil {
			return err
		}
		if c.service != "ses" || strings.Contains(c.operation, "ReceiptRule") {
			c.onResponse(c.translateResponse)
		}
		return c.translateRequest()
	}
	return nil
}

// backendLooksUp reports whether moto looks up the key in this parameter in its own KMS.
func backendLooksUp(action, parameter string) bool {
	if parameter == "KmsKeyId" {
		return slices.Contains([]string{"CopyDBSnapshot", "CopyDBClusterSnapshot", "ModifyEbsDefaultKmsKeyId"}, action)
	}
	return parameter == "MasterUserSecretKmsKeyId" || strings.HasSuffix(parameter, ".S3Action.KmsKeyArn")
}

// translateRequest rewrites the form parameters whose key the backend emulator looks up in its own KMS,
// where it would not find Meridian's keys. Each such key is replaced by its proxy key, a placeholder in
// the backend's KMS that is created on first use.
func (c *call) translateRequest() error {
	edited := false
	for parameter := range c.form {
		if !backendLooksUp(c.operation, parameter) {
			continue
		}
		keyARN := c.describeKey(c.form.Get(parameter))
		if keyARN == "" { // not Meridian's: the backend has the key itself, or reports that it is missing
			continue
		}
		proxyARN, err := c.proxyKey(keyARN)
		if err != nil {
			return err
		}
		if proxyARN != "" { // empty if the backend declined to create it
			c.form.Set(parameter, proxyARN)
			edited = true
		}
	}
	if edited {
		c.replaceRequestBody([]byte(c.form.Encode()))
	}
	return nil
}

// describeKey returns the ARN of a key in Meridian, or "" if c's account cannot describe it.
func (c *call) describeKey(key string) string {
	body, _ := c.kms.Call(c.r, KMSRequest{
		Caller:    Credentials{AccessKey: c.account}, // the development key of the account's root user
		Region:    c.region,
		Operation: "DescribeKey",
		Body:      object{"KeyId": key}.encode(),
		Service:   c.service,
		Internal:  true,
	})
	return keyMetadata(decodeObject(body)).text("Arn")
}

func keyMetadata(out object) object {
	if found := out.objects("KeyMetadata"); len(found) > 0 {
		return found[0]
	}
	return nil
}

// at returns a copy of c that sends lookups to the Region and account of a key.
func (c *call) at(keyARN string) *call {
	owner := *c
	owner.region = arnField(keyARN, arnRegion)
	owner.account = arnField(keyARN, arnAccount)
	return &owner
}

// proxyKey returns the ARN of the proxy key for one of Meridian's keys, and creates it if necessary.
func (c *call) proxyKey(keyARN string) (string, error) {
	c.proxyKeyMu.Lock()
	defer c.proxyKeyMu.Unlock()
	owner := c.at(keyARN)
	_, id, _ := strings.Cut(keyARN, ":key/")
	existing, err := owner.backendKMS("DescribeKey", object{"KeyId": proxyAliasPrefix + id})
	if existing != nil || err != nil {
		return keyMetadata(existing).text("Arn"), err
	}
	created, err := owner.backendKMS("CreateKey", object{"Description": "Stands for " + keyARN})
	if created == nil {
		return "", err
	}
	key := keyMetadata(created)
	alias := object{"AliasName": proxyAliasPrefix + id, "TargetKeyId": key.text("KeyId")}
	_, err = owner.backendKMS("CreateAlias", alias)
	return key.text("Arn"), err
}

// translateResponse replaces the backend's keys with the keys that they stand for.
func (c *call) translateResponse(resp *http.Response) error {
	if resp.ContentLength > maxControlBody {
		return nil
	}
	body, err := peek(c.r.Context(), &resp.Body)
	if err != nil {
		return err
	}
	translated := map[string]string{}
	edited := keyARNPattern.ReplaceAllFunc(body, func(match []byte) []byte {
		keyARN := string(match)
		if translated[keyARN] == "" {
			translated[keyARN] = c.at(keyARN).meridianKeyFor(keyARN)
		}
		return []byte(translated[keyARN])
	})
	if !bytes.Equal(edited, body) {
		replaceBody(resp, edited)
	}
	return nil
}

// meridianKeyFor translates the ARN of a key in the backend emulator's own KMS, which clients cannot reach, to
// that of the corresponding key in Meridian. It returns keyARN if there is none. It also does so if a lookup
// fails, because the backend has already executed the client's request, which must not fail now.
//
// The backend key's alias, which is cached, identifies Meridian's key. A proxy key is a placeholder that
// Meridian created in the backend for one of its keys, and has that key's ID in its alias. An AWS managed key
// has the same alias on both sides.
func (c *call) meridianKeyFor(keyARN string) string {
	prefix, id, _ := strings.Cut(keyARN, ":key/")
	alias, known := c.backendAliases.get(keyARN)
	if !known {
		out, err := c.backendKMS("ListAliases", object{"KeyId": id})
		if err != nil {
			return keyARN
		}
		for _, entry := range out.objects("Aliases") {
			name := entry.text("AliasName")
			isStandIn := strings.HasPrefix(name, proxyAliasPrefix) || strings.HasPrefix(name, arn.AWSAliasPrefix)
			if isStandIn && entry.text("TargetKeyId") == id {
				alias = name
			}
		}
		c.backendAliases.put(keyARN, alias)
	}
	if original, ok := strings.CutPrefix(alias, proxyAliasPrefix); ok {
		return prefix + ":key/" + original
	}
	if alias != "" { // an AWS managed key
		if managed := c.describeKey(alias); managed != "" { // its ARN in Meridian
			return managed
		}
	}
	return keyARN
}
