package stack

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const (
	defaultSecretKey = "alias/aws/secretsmanager"
	// validationVersion is the SecretVersionId with which Secrets Manager tests access to a key.
	validationVersion = "RequestToValidateKeyAccess"
)

// A replicaSecret holds what moto discards about the replica of a secret.
type replicaSecret struct {
	key     string
	failure string // why replication failed; empty if it succeeded
}

// useSecretKey makes a KMS request for a version of a secret, in the secret's Region.
func (c *call) useSecretKey(operation, key, secretARN, version string) (string, *kmsapi.Error) {
	region := arnField(secretARN, arnRegion)
	// KMS rejects an empty value, and a request that no SDK sent may have no version.
	version = cmp.Or(version, validationVersion)
	if !strings.HasPrefix(key, "arn:") && c.account != c.callerAccount { // it names a key of the secret's account
		if !strings.HasPrefix(key, "alias/") {
			key = "key/" + key
		}
		key = "arn:" + arn.PartitionOf(region) + ":kms:" + region + ":" + c.account + ":" + key
	}
	return c.use(keyUse{
		operation: operation,
		key:       key,
		context:   map[string]string{"SecretARN": secretARN, "SecretVersionId": version},
		region:    region,
	})
}

// secretError translates a KMS error. otherwise is the code for a key that is missing or unusable.
func secretError(e *kmsapi.Error, otherwise string) error {
	if e == nil {
		return nil
	}
	if err := commonError(e, "InternalServiceError"); err != nil {
		return err
	}
	if e.Code == kmsapi.AccessDeniedException {
		return &serviceError{http.StatusBadRequest, e.Code, "Access to KMS is not allowed"}
	}
	return &serviceError{http.StatusBadRequest, otherwise, "Secrets Manager can't use the KMS key: " + quote(e)}
}

func secretWriteError(e *kmsapi.Error) error {
	if e != nil && e.Code == kmsapi.KMSInvalidStateException {
		return secretError(e, "PreconditionNotMetException")
	}
	return secretError(e, "InvalidParameterException")
}

// addressOwner sends a request that names a secret by ARN to the secret's account in the backend.
func (c *call) addressOwner() {
	c.account = cmp.Or(arnField(c.in.text("SecretId"), arnAccount), c.account)
}

// checkOwner rejects access to another account's secret under the AWS managed key.
func (c *call) checkOwner(key string) error {
	if key == defaultSecretKey && c.account != c.callerAccount {
		return &serviceError{
			http.StatusBadRequest, "InvalidRequestException",
			"You can't access a secret from a different AWS account " +
				"if you encrypt the secret with the default KMS service key.",
		}
	}
	return nil
}

// lookUpSecret returns a secret's ARN and key. The ARN is empty if the backend has no such secret.
func (c *call) lookUpSecret(id string) (secretARN, key string, err error) {
	secret, err := c.lookUpSibling("DescribeSecret", object{"SecretId": id})
	return secret.text("ARN"), c.keyOfSecret(secret), err
}

// keyOfSecret returns the configured key of a secret, given the backend's description of it.
func (c *call) keyOfSecret(secret object) string {
	key := secret.text("KmsKeyId")
	primaryRegion := secret.text("PrimaryRegion")
	keyRegion := arnField(key, arnRegion)
	replica, isKnownReplica := c.replicas.get(secret.text("ARN"))
	switch {
	case primaryRegion == "": // the secret is not replicated
	case isKnownReplica:
		key = replica.key
	case keyRegion == primaryRegion && keyRegion != c.region:
		key = "" // moto reports the primary's key for a replica that Meridian did not see created
	}
	return cmp.Or(key, defaultSecretKey)
}

// keyAfterWrite returns the key that a secret has once the request succeeds. An empty KmsKeyId selects the AWS
// managed key, whereas an absent one keeps currentKey.
func (c *call) keyAfterWrite(currentKey string) string {
	if key, named := c.in["KmsKeyId"].(string); named {
		return cmp.Or(key, defaultSecretKey)
	}
	return currentKey
}

// encryptSecret validates a key that the request names, and requests a data key for a new value.
func (c *call) encryptSecret(secretARN, currentKey string) error {
	newKey := c.in.text("KmsKeyId")
	key := c.keyAfterWrite(currentKey)
	hasValue := c.in["SecretString"] != nil || c.in["SecretBinary"] != nil
	if newKey != "" {
		for _, operation := range []string{"GenerateDataKey", "Decrypt"} {
			if _, apiErr := c.useSecretKey(operation, newKey, secretARN, validationVersion); apiErr != nil {
				return secretWriteError(apiErr)
			}
		}
	}
	if !hasValue {
		return nil
	}
	if err := c.checkOwner(key); err != nil {
		return err
	}
	keyARN, apiErr := c.useSecretKey("GenerateDataKey", key, secretARN, c.in.text("ClientRequestToken"))
	c.onSuccess(func(out object) (bool, error) {
		c.secretVersions.put(out.text("ARN")+" "+out.text("VersionId"), []string{cmp.Or(keyARN, key)})
		return false, nil
	})
	return secretWriteError(apiErr)
}

func (c *call) createSecret() error {
	// The backend has yet to choose the six random characters that end the ARN. A policy cannot name
	// them either, so a placeholder matches the same patterns.
	if err := c.encryptSecret(c.arn("secret:"+c.in.text("Name")+"-XXXXXX"), defaultSecretKey); err != nil {
		return err
	}
	c.onSuccess(c.encryptReplicas)
	return nil
}

func (c *call) writeSecret() error {
	c.addressOwner()
	secretARN, key, err := c.lookUpSecret(c.in.text("SecretId"))
	if secretARN == "" {
		return err
	}
	if err := c.encryptSecret(secretARN, key); err != nil {
		return err
	}
	newKey := c.keyAfterWrite(key)
	if newKey == key {
		return nil
	}
	return c.changeSecretKey(secretARN, key, newKey)
}

// changeSecretKey re-encrypts a secret's existing versions as AWS documents. Every version keeps its
// earlier keys. One with a standard staging label also gets newKey, provided that the caller can
// decrypt it; otherwise the request succeeds without that.
func (c *call) changeSecretKey(secretARN, oldKey, newKey string) error {
	list, err := c.lookUpSibling("ListSecretVersionIds", object{"SecretId": secretARN, "IncludeDeprecated": true})
	if err != nil {
		return err
	}
	updated := map[string][]string{}
	for _, entry := range list.objects("Versions") {
		version := entry.text("VersionId")
		keys := c.keysOfVersion(secretARN, version, oldKey)
		if hasStage(entry["VersionStages"], "AWSCURRENT", "AWSPENDING", "AWSPREVIOUS") {
			keys, err = c.reencryptVersion(secretARN, version, keys, newKey)
			if err != nil {
				return err
			}
		}
		updated[version] = keys
	}
	c.onSuccess(func(object) (bool, error) {
		for version, keys := range updated {
			c.secretVersions.put(secretARN+" "+version, keys)
		}
		return false, nil
	})
	return nil
}

// reencryptVersion returns keys, preceded by newKey if one of them can decrypt the version.
func (c *call) reencryptVersion(secretARN, version string, keys []string, newKey string) ([]string, error) {
	if apiErr := c.decryptVersion(secretARN, version, keys); apiErr != nil {
		return keys, commonError(apiErr, "InternalServiceError")
	}
	keyARN, apiErr := c.useSecretKey("GenerateDataKey", newKey, secretARN, version)
	keyARN = cmp.Or(keyARN, newKey)
	others := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return key == keyARN })
	return append([]string{keyARN}, others...), secretWriteError(apiErr)
}

// hasStage reports whether stages, a JSON list of staging labels, has one of the wanted ones.
func hasStage(stages any, wanted ...string) bool {
	list, _ := stages.([]any)
	return slices.ContainsFunc(wanted, func(label string) bool {
		return slices.ContainsFunc(list, func(stage any) bool { return stage == label })
	})
}

// keysOfVersion returns the keys that can decrypt a version, newest first. For a version that Meridian
// did not see written, that is the secret's configured key.
func (c *call) keysOfVersion(secretARN, version, configured string) []string {
	if keys, ok := c.secretVersions.get(secretARN + " " + version); ok {
		return keys
	}
	return []string{configured}
}

// decryptVersion tries keys in order. If none can decrypt the version, it returns the first error.
func (c *call) decryptVersion(secretARN, version string, keys []string) (first *kmsapi.Error) {
	for _, key := range keys {
		_, apiErr := c.useSecretKey("Decrypt", key, secretARN, version)
		if apiErr == nil {
			return nil
		}
		first = cmp.Or(first, apiErr)
	}
	return first
}

// decryptSecret makes the KMS request for a secret value that the backend returned.
func (c *call) decryptSecret(value object) error {
	secretARN, version := value.text("ARN"), value.text("VersionId")
	if replica, _ := c.replicas.get(secretARN); replica.failure != "" {
		const message = "Secrets Manager can't find the specified secret."
		return &serviceError{http.StatusBadRequest, "ResourceNotFoundException", message}
	}
	_, key, err := c.lookUpSecret(secretARN)
	if err != nil {
		return err
	}
	if err := c.checkOwner(key); err != nil {
		return err
	}
	apiErr := c.decryptVersion(secretARN, version, c.keysOfVersion(secretARN, version, key))
	return secretError(apiErr, "DecryptionFailure")
}

func (c *call) getSecretValue() error {
	c.addressOwner()
	c.onSuccess(func(value object) (bool, error) { return false, c.decryptSecret(value) })
	return nil
}

// batchGetSecretValue moves each secret that cannot be decrypted from SecretValues to Errors.
func (c *call) batchGetSecretValue() error {
	c.onSuccess(func(out object) (bool, error) {
		readable, failures := []object{}, out.objects("Errors")
		for _, value := range out.objects("SecretValues") {
			err := c.decryptSecret(value)
			apiErr, isAPIError := errors.AsType[*serviceError](err)
			switch {
			case err == nil:
				readable = append(readable, value)
			case isAPIError:
				failure := object{"SecretId": value["ARN"], "ErrorCode": apiErr.code, "Message": apiErr.message}
				failures = append(failures, failure)
			default:
				return false, err
			}
		}
		out["SecretValues"] = readable
		out["Errors"] = failures
		return len(failures) > 0, nil
	})
	return nil
}

func (c *call) replicateSecret() error {
	secret, err := c.lookUpSibling("DescribeSecret", object{"SecretId": c.in.text("SecretId")})
	secretARN := secret.text("ARN")
	if secretARN == "" {
		return err
	}
	key := c.keyOfSecret(secret)
	keys := []string{key}
	versions, _ := secret["VersionIdsToStages"].(map[string]any)
	for version, stages := range versions {
		if hasStage(stages, "AWSCURRENT") { // a replica must not revive a value whose key is gone
			keys = c.keysOfVersion(secretARN, version, key)
		}
	}
	if apiErr := c.decryptVersion(secretARN, validationVersion, keys); apiErr != nil {
		return secretError(apiErr, "InvalidParameterException")
	}
	c.onSuccess(func(out object) (bool, error) {
		out["ARN"] = secretARN // moto returns the request's SecretId, which may be a name
		return c.encryptReplicas(out)
	})
	return nil
}

// encryptReplicas uses each new replica's key in its Region. As at AWS, a failure shows only in the
// replica's status.
func (c *call) encryptReplicas(out object) (edited bool, _ error) {
	for _, target := range c.in.objects("AddReplicaRegions") {
		replicaARN := secretInRegion(out.text("ARN"), target.text("Region"))
		replica := replicaSecret{key: cmp.Or(target.text("KmsKeyId"), defaultSecretKey)}
		if _, apiErr := c.useSecretKey("GenerateDataKey", replica.key, replicaARN, validationVersion); apiErr != nil {
			replica.failure = "Replication failed: Secrets Manager can't encrypt the secret value: " + quote(apiErr)
		}
		c.replicas.put(replicaARN, replica)
	}
	return c.showReplicas(out)
}

func (c *call) describeSecret() error {
	c.onSuccess(c.showReplicas)
	return nil
}

// showReplicas adds the keys and failures of replicas to the description of a secret.
func (c *call) showReplicas(secret object) (edited bool, _ error) {
	if replica, ok := c.replicas.get(secret.text("ARN")); ok && secret.text("PrimaryRegion") != "" {
		secret["KmsKeyId"] = replica.key
		edited = true
	}
	for _, status := range secret.objects("ReplicationStatus") {
		replica, ok := c.replicas.get(secretInRegion(secret.text("ARN"), status.text("Region")))
		if !ok {
			continue
		}
		status["KmsKeyId"] = replica.key
		if replica.failure != "" {
			status["Status"] = "Failed"
			status["StatusMessage"] = replica.failure
		}
		edited = true
	}
	return edited, nil
}

// secretInRegion returns the ARN of a secret's replica.
func secretInRegion(secretARN, region string) string {
	return strings.Replace(secretARN, ":"+arnField(secretARN, arnRegion)+":", ":"+region+":", 1)
}
