package stack

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const (
	defaultParameterKey = "alias/aws/ssm"
	secureString        = "SecureString"
)

func (c *call) parameterARN(name string) string {
	if strings.HasPrefix(name, "arn:") {
		return name
	}
	return c.arn("parameter/" + strings.TrimPrefix(name, "/"))
}

// useParameterKey makes a KMS request for a parameter, and returns the key's ARN.
func (c *call) useParameterKey(operation, key, name string) (string, error) {
	keyARN, apiErr := c.use(keyUse{
		operation: operation,
		key:       cmp.Or(key, defaultParameterKey),
		context:   map[string]string{"PARAMETER_ARN": c.parameterARN(name)},
	})
	if apiErr == nil {
		return keyARN, nil
	}
	if err := commonError(apiErr, "InternalServerError"); err != nil {
		return "", err
	}
	if apiErr.Code == kmsapi.AccessDeniedException {
		return "", &serviceError{http.StatusBadRequest, apiErr.Code, quote(apiErr)}
	}
	return "", &serviceError{http.StatusBadRequest, "InvalidKeyId", quote(apiErr)}
}

// lookUpParameter returns a parameter's metadata, or nil if the backend has no such parameter.
func (c *call) lookUpParameter(name string) (object, error) {
	filter := object{"Key": "Name", "Values": []string{name}}
	out, err := c.lookUpSibling("DescribeParameters", object{"ParameterFilters": []object{filter}})
	if found := out.objects("Parameters"); len(found) > 0 {
		return found[0], nil
	}
	return nil, err
}

// putParameter makes the KMS request that SSM makes to store a SecureString. An overwrite inherits the
// type, key and tier that it does not give from the existing parameter.
func (c *call) putParameter() error {
	name := c.in.text("Name")
	var previous object
	hasKeyAndTier := c.in.text("KeyId") != "" && c.in.text("Tier") != ""
	mayInherit := c.in.text("Type") == "" || (c.in.text("Type") == secureString && !hasKeyAndTier)
	if c.in["Overwrite"] == true && mayInherit {
		var err error
		previous, err = c.lookUpParameter(name)
		if err != nil {
			return err
		}
	}
	setting := func(field string) string { return cmp.Or(c.in.text(field), previous.text(field)) }
	if setting("Type") != secureString {
		return nil
	}
	operation := "Encrypt"
	if setting("Tier") == "Advanced" { // this tier uses envelope encryption
		operation = "GenerateDataKey"
	}
	keyARN, err := c.useParameterKey(operation, setting("KeyId"), name)
	// Remember the new version's key for later reads: it stays the same when the parameter's key or alias changes.
	c.onSuccess(func(out object) (edited bool, _ error) {
		c.parameterKeys.put(c.parameterARN(name)+" "+out.text("Version"), keyARN)
		return false, nil
	})
	return err
}

func (c *call) getParameters() error {
	if c.in["WithDecryption"] != true {
		return nil
	}
	c.onSuccess(func(out object) (bool, error) {
		for _, parameter := range append(out.objects("Parameter"), out.objects("Parameters")...) {
			if err := c.decryptParameter(parameter); err != nil {
				return false, err
			}
		}
		return false, nil
	})
	return nil
}

// decryptParameter makes the KMS request for a version of a parameter that the backend returned.
func (c *call) decryptParameter(parameter object) error {
	if parameter.text("Type") != secureString {
		return nil
	}
	name := parameter.text("Name")
	written, _ := c.parameterKeys.get(c.parameterARN(name) + " " + parameter.text("Version"))
	key := cmp.Or(written, parameter.text("KeyId")) // only a history has KeyId
	if key == "" {
		described, err := c.lookUpParameter(name)
		if described == nil { // such as a reference to a secret
			return err
		}
		key = described.text("KeyId")
	}
	_, err := c.useParameterKey("Decrypt", key, name)
	return err
}
