package stack

import (
	"cmp"
	"encoding/xml"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const (
	encryptionHeader = "X-Amz-Server-Side-Encryption"
	keyHeader        = encryptionHeader + "-Aws-Kms-Key-Id"
	bucketKeyHeader  = encryptionHeader + "-Bucket-Key-Enabled"
	customerHeader   = encryptionHeader + "-Customer-Algorithm"
	copySourceHeader = "X-Amz-Copy-Source"
)

// HostBucket returns the bucket of a virtual-hosted S3 request, or "" if host is a path-style address.
// Where AWS's forms leave it open, it agrees with moto, which takes the first label of a dotted name.
func HostBucket(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.ToLower(host)
	if end := max(strings.LastIndex(host, ".s3."), strings.LastIndex(host, ".s3-")); end > 0 {
		return host[:end]
	}
	first, _, dotted := strings.Cut(host, ".")
	pathStylePrefixes := []string{"s3.", "localhost", "localstack", "host.docker.internal"}
	pathStyle := slices.ContainsFunc(pathStylePrefixes, func(prefix string) bool {
		return strings.HasPrefix(host, prefix)
	})
	isAWSEndpoint := strings.HasPrefix(host, "s3-") && strings.Contains(host, ".amazonaws.")
	isKubernetesService := strings.HasSuffix(host, ".svc.cluster.local")
	if !dotted || pathStyle || isAWSEndpoint || isKubernetesService || net.ParseIP(host) != nil {
		return ""
	}
	return first
}

// s3Address returns the bucket and object key of a request.
func s3Address(r *http.Request) (bucket, key string) {
	path := strings.TrimPrefix(r.URL.Path, "/")
	if bucket := HostBucket(r.Host); bucket != "" {
		return bucket, path
	}
	bucket, key, _ = strings.Cut(path, "/")
	return bucket, key
}

// s3Operation names the operations that read or write an object's data, and returns "" for others.
func s3Operation(r *http.Request) string {
	query := r.URL.Query()
	subresources := []string{
		"acl", "attributes", "legal-hold", "renameObject", "restore", "retention", "tagging", "torrent",
	}
	if _, key := s3Address(r); key == "" || slices.ContainsFunc(subresources, query.Has) {
		return ""
	}
	copies := r.Header.Get(copySourceHeader) != ""
	if query.Has("uploadId") {
		switch {
		case r.Method == http.MethodPut && copies:
			return "UploadPartCopy"
		case r.Method == http.MethodPut:
			return "UploadPart"
		case r.Method == http.MethodPost:
			return "CompleteMultipartUpload"
		case r.Method == http.MethodDelete:
			return "AbortMultipartUpload"
		}
		return ""
	}
	switch {
	case r.Method == http.MethodPost && query.Has("uploads"):
		return "CreateMultipartUpload"
	case r.Method == http.MethodPut && copies:
		return "CopyObject"
	case r.Method == http.MethodPut:
		return "PutObject"
	case r.Method == http.MethodGet:
		return "GetObject"
	}
	return ""
}

// objectEncryption is how S3 encrypts an object. The key is empty unless it uses SSE-KMS.
type objectEncryption struct {
	key      string
	resource string // the object's ARN, or the bucket's with a Bucket Key
}

func (c *call) encryptionOf(h http.Header, bucket, key string) objectEncryption {
	if !strings.HasPrefix(h.Get(encryptionHeader), "aws:kms") {
		return objectEncryption{}
	}
	resource := "arn:" + arn.PartitionOf(c.region) + ":s3:::" + bucket
	if !strings.EqualFold(h.Get(bucketKeyHeader), "true") {
		resource += "/" + key
	}
	return objectEncryption{key: cmp.Or(h.Get(keyHeader), "alias/aws/s3"), resource: resource}
}

// useObjectKey makes a KMS request for an object, and returns the key's ARN.
func (c *call) useObjectKey(operation string, e objectEncryption, region string) (string, error) {
	if e.key == "" {
		return "", nil
	}
	if c.caller.AccessKey == "" {
		return "", &serviceError{
			http.StatusBadRequest, "InvalidArgument",
			"Requests specifying Server Side Encryption with AWS KMS managed keys require AWS Signature Version 4.",
		}
	}
	keyARN, apiErr := c.use(keyUse{
		operation: operation,
		key:       e.key,
		context:   map[string]string{"aws:s3:arn": e.resource},
		region:    region,
	})
	if apiErr != nil {
		return "", s3Error(apiErr)
	}
	return keyARN, nil
}

// s3Error translates a KMS error.
func s3Error(e *kmsapi.Error) error {
	switch {
	case e.Code == kmsapi.AccessDeniedException:
		return &serviceError{http.StatusForbidden, "AccessDenied", e.Message}
	case e.Code == kmsapi.UnrecognizedClientException:
		return &serviceError{http.StatusForbidden, "InvalidAccessKeyId", e.Message}
	case e.Code == kmsapi.ExpiredTokenException:
		return &serviceError{http.StatusBadRequest, "ExpiredToken", e.Message}
	case e.Code == kmsapi.ThrottlingException:
		return &serviceError{http.StatusServiceUnavailable, "SlowDown", quote(e)}
	case e.StatusCode() >= http.StatusInternalServerError:
		return &serviceError{http.StatusServiceUnavailable, "ServiceUnavailable", quote(e)}
	}
	return &serviceError{http.StatusBadRequest, "KMS." + e.Code, e.Message}
}

// decryptObject makes the KMS request for reading an object. It goes to the key's Region, which is the
// bucket's, because a copy may be signed for another.
func (c *call) decryptObject(e objectEncryption) error {
	_, err := c.useObjectKey("Decrypt", e, arnField(e.key, arnRegion))
	return err
}

// encryptObject makes the KMS request for writing an object, and records the key in the request.
func (c *call) encryptObject() (objectEncryption, error) {
	h := c.r.Header
	for name, values := range c.r.URL.Query() { // a presigned request has its headers in the query
		if name = http.CanonicalHeaderKey(name); strings.HasPrefix(name, encryptionHeader) {
			h[name] = values
		}
	}
	if err := c.applyBucketEncryption(); err != nil {
		return objectEncryption{}, err
	}
	bucket, key := s3Address(c.r)
	e := c.encryptionOf(h, bucket, key)
	keyARN, err := c.useObjectKey("GenerateDataKey", e, "")
	if keyARN != "" { // the backend stores the ARN, so the object keeps its key when an alias moves
		e.key = keyARN
		h.Set(keyHeader, keyARN)
	}
	return e, err
}

// applyBucketEncryption fills in the SSE-KMS headers that an S3 request omits (algorithm, key and S3
// Bucket Key) from the bucket's default encryption, which it reads from the backend emulator. It leaves a
// request with a customer-provided key (SSE-C) alone.
func (c *call) applyBucketEncryption() error {
	h := c.r.Header
	algorithm := h.Get(encryptionHeader)
	// A request that names its algorithm can inherit only the Bucket Key setting, and only for aws:kms.
	mayInherit := algorithm == "" || (algorithm == "aws:kms" && h.Get(bucketKeyHeader) == "")
	if !mayInherit || h.Get(customerHeader) != "" {
		return nil
	}
	bucket, _ := s3Address(c.r)
	_, body, found, err := c.lookUpS3(http.MethodGet, &url.URL{Path: "/" + bucket, RawQuery: "encryption"})
	if !found { // err is nil if the bucket has no such configuration
		return err
	}
	var config struct {
		Algorithm string `xml:"Rule>ApplyServerSideEncryptionByDefault>SSEAlgorithm"`
		Key       string `xml:"Rule>ApplyServerSideEncryptionByDefault>KMSMasterKeyID"`
		BucketKey string `xml:"Rule>BucketKeyEnabled"`
	}
	if err := xml.Unmarshal(body, &config); err != nil {
		return err
	}
	if algorithm == "" && strings.HasPrefix(config.Algorithm, "aws:kms") { // includes aws:kms:dsse
		h.Set(encryptionHeader, config.Algorithm)
		if config.Key != "" {
			h.Set(keyHeader, config.Key)
		}
	}
	bucketKeyByDefault := strings.EqualFold(config.BucketKey, "true")
	if bucketKeyByDefault && h.Get(encryptionHeader) == "aws:kms" && h.Get(bucketKeyHeader) == "" {
		h.Set(bucketKeyHeader, "true")
	}
	return nil
}

// lookUpS3 sends a path-style request to the backend, whatever its host name is.
func (c *call) lookUpS3(method string, target *url.URL) (http.Header, []byte, bool, error) {
	return c.lookUp(lookup{service: "s3", method: method, host: "localhost", target: target.RequestURI()})
}

// storedEncryption is like encryptionOf for the headers of a stored object. moto does not report the
// key of an object with dual-layer encryption, and it need not be the AWS managed key.
func (c *call) storedEncryption(h http.Header, bucket, key string) objectEncryption {
	e, inParts := c.uploaded.get(uploadedID(h, h.Get("ETag"), bucket, key))
	if inParts && strings.HasPrefix(h.Get(encryptionHeader), "aws:kms") {
		return e
	}
	if h.Get(encryptionHeader) == "aws:kms:dsse" && h.Get(keyHeader) == "" {
		return objectEncryption{}
	}
	return c.encryptionOf(h, bucket, key)
}

func (c *call) putObject() error {
	_, err := c.encryptObject()
	return err
}

func (c *call) getObject() error {
	c.after = append(c.after, func(resp *http.Response) error { // reads only the header, so the body still streams
		if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusPartialContent {
			return nil
		}
		bucket, key := s3Address(c.r)
		return c.decryptObject(c.storedEncryption(resp.Header, bucket, key))
	})
	return nil
}

// decryptCopySource makes the KMS request for the object that a copy reads.
func (c *call) decryptCopySource() error {
	source, err := url.ParseRequestURI("/" + strings.TrimPrefix(c.r.Header.Get(copySourceHeader), "/"))
	if err != nil {
		return &serviceError{http.StatusBadRequest, "InvalidArgument", "Invalid copy source encoding."}
	}
	header, _, found, err := c.lookUpS3(http.MethodHead, source)
	if !found {
		return err
	}
	bucket, key, _ := strings.Cut(source.Path[1:], "/")
	return c.decryptObject(c.storedEncryption(header, bucket, key))
}

func (c *call) copyObject() error {
	if err := c.decryptCopySource(); err != nil {
		return err
	}
	return c.putObject()
}

// createMultipartUpload remembers the upload's key, which no S3 operation reports.
func (c *call) createMultipartUpload() error {
	e, err := c.encryptObject()
	if err != nil || e.key == "" {
		return err
	}
	c.onResponse(func(resp *http.Response) error {
		body, err := peek(c.r.Context(), &resp.Body)
		var upload struct {
			ID string `xml:"UploadId"`
		}
		if err == nil && xml.Unmarshal(body, &upload) == nil && upload.ID != "" {
			c.uploads.put(upload.ID, e)
		}
		return err
	})
	return nil
}

func (c *call) uploadPart() error {
	e, _ := c.uploads.get(c.r.URL.Query().Get("uploadId"))
	return c.decryptObject(e)
}

func (c *call) uploadPartCopy() error {
	if err := c.decryptCopySource(); err != nil {
		return err
	}
	return c.uploadPart()
}

// completeMultipartUpload remembers the object's encryption, because moto forgets whether an upload
// used a Bucket Key, on which the encryption context depends.
func (c *call) completeMultipartUpload() error {
	e, encrypted := c.uploads.get(c.r.URL.Query().Get("uploadId"))
	if encrypted {
		c.onResponse(func(resp *http.Response) error {
			body, err := peek(c.r.Context(), &resp.Body)
			var result struct{ ETag string }
			if err == nil && xml.Unmarshal(body, &result) == nil && result.ETag != "" {
				bucket, key := s3Address(c.r)
				c.uploaded.put(uploadedID(resp.Header, result.ETag, bucket, key), e)
			}
			return err
		})
	}
	return c.endMultipartUpload()
}

// uploadedID identifies one version of an object, given the header of a response about it.
func uploadedID(h http.Header, etag, bucket, key string) string {
	version := cmp.Or(h.Get("X-Amz-Version-Id"), "null")
	return strings.Join([]string{strings.Trim(etag, `"`), version, bucket, key}, "/")
}

func (c *call) endMultipartUpload() error {
	c.after = append(c.after, func(resp *http.Response) error {
		if resp.StatusCode < http.StatusMultipleChoices {
			c.uploads.delete(c.r.URL.Query().Get("uploadId"))
		}
		return nil
	})
	return nil
}
