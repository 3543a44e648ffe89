package integration_test

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// items joins copies of format, with # replaced by a counter, until the text has size bytes.
func items(size int, format, separator string) string {
	var b strings.Builder
	for i := 0; b.Len() < size; i++ {
		if i > 0 {
			b.WriteString(separator)
		}
		b.WriteString(strings.ReplaceAll(format, "#", strconv.Itoa(i)))
	}
	return b.String()
}

// A largeRequest has one part that is repeated up to a size.
type largeRequest struct {
	operation         string // a KMS operation, "STS", or the method and path of another route
	template          string // the body, with %s in place of the repeated part
	header            string // if set, the repeated part is this header's value; "?" is the query
	item, separator   string
	size              int  // the largest size that the server's limits allow
	manyHeaders       bool // also send the headers that the first items name
	withoutSignatures bool
}

// TestRequestCostIsLinear sends each kind of large request at two sizes, through a gateway with
// fault rules to a node, and compares the allocated bytes. Unlike time, they do not depend on load.
func TestRequestCostIsLinear(t *testing.T) {
	sizetest.Slow(t)
	const (
		head   = 28 << 10 // twice this fits the limit on headers
		body   = 256 << 10
		policy = `{"KeyId":"KEY","Policy":"{\"Version\":\"2012-10-17\",\"Statement\":{\"Effect\":\"Allow\",\"Principal\":\"*\",` +
			`\"Resource\":\"*\",\"Action\":\"*\",\"Condition\":{\"ArnNotLike\":{%s}}}}"}`
	)
	requests := map[string]largeRequest{
		"Connection":         {operation: "ListKeys", header: "Connection", item: "a", separator: ",", size: head},
		"Connection, named":  {operation: "ListKeys", header: "Connection", item: "h#", separator: ",", size: head / 2, manyHeaders: true},
		"spaces in a header": {operation: "ListKeys", header: "X-Amz-Padding", item: "a", separator: "    ", size: head},
		"Content-Type":       {operation: "STS", header: "Content-Type", item: "a*#=b", separator: ";", size: head, withoutSignatures: true},
		"Authorization":      {operation: "ListKeys", header: "Authorization", item: "AWS4-HMAC-SHA256 #=b", separator: ",", size: 8000, withoutSignatures: true},
		"query":              {operation: "ListKeys", header: "?", item: "#=%20", separator: "&", size: head},
		"presigned query":    {operation: "ListKeys", header: "?", item: "X-Amz-#=a", separator: "&", size: head},
		"unknown fields":     {operation: "ListKeys", template: `{%s}`, item: `"\u0041#":1`, separator: ",", size: body},
		"repeated field":     {operation: "DescribeKey", template: `{%s}`, item: `"KeyId":"\n"`, separator: ",", size: body},
		"nesting":            {operation: "ListKeys", template: `{"a":%s}`, item: `[{"a":`, size: body},
		"escapes":            {operation: "DescribeKey", template: `{"KeyId":"%s"}`, item: `\\\"`, size: body},
		"encryption context": {operation: "GenerateDataKey", template: `{"KeyId":"KEY","NumberOfBytes":1,"EncryptionContext":{%s}}`, item: `"K#":""`, separator: ",", size: body},
		"grant constraints":  {operation: "CreateGrant", template: `{"KeyId":"KEY","GranteePrincipal":"a","Operations":["Decrypt"],"Constraints":{"EncryptionContextSubset":{%s}}}`, item: `"K#":""`, separator: ",", size: body},
		"grant operations":   {operation: "CreateGrant", template: `{"KeyId":"KEY","GranteePrincipal":"a","Operations":[%s]}`, item: `"Decrypt"`, separator: ",", size: body},
		"tags":               {operation: "TagResource", template: `{"KeyId":"KEY","Tags":[%s]}`, item: `{"TagKey":"#","TagValue":""}`, separator: ",", size: body},
		"invalid tags":       {operation: "CreateKey", template: `{"Tags":[%s]}`, item: `{}`, separator: ",", size: body / 4},
		"tag keys":           {operation: "UntagResource", template: `{"KeyId":"KEY","TagKeys":[%s]}`, item: `"#"`, separator: ",", size: body},
		"policy conditions":  {operation: "PutKeyPolicy", template: policy, item: `\"kms:EncryptionContext:#\":\"arn:*?\"`, separator: ",", size: 30 << 10},
		"STS form":           {operation: "STS", template: `Action=AssumeRole&Version=2011-06-15&%s`, item: `Tags.member.#.Key=a`, separator: "&", size: 120 << 10},
		"STS policy":         {operation: "STS", template: `Action=AssumeRole&Version=2011-06-15&RoleArn=arn:aws:iam::000000000000:role/a&RoleSessionName=ab&Policy=%s`, item: `%20`, size: 120 << 10},
		"rule fields":        {operation: "POST /_meridian/v1/rules", template: `{%s}`, item: `"key":"#"`, separator: ",", size: body},
		"rule latency":       {operation: "POST /_meridian/v1/rules", template: `{"effect":"latency","latency":{%s}}`, item: `"#":[]`, separator: ",", size: body},
		"control query":      {operation: "GET /_meridian/v1/calls", header: "?", item: "after=#", separator: "&", size: head},
	}
	synctest.Test(t, func(t *testing.T) {
		f := newFaultFixture(t, operate.Options{}, nil)
		key := f.kms.Make(false)
		f.add(rules.Rule{Effect: rules.Throttle, Key: "alias/other", Account: "000000000000"})
		for name, request := range requests {
			f.allocatedFor(request, key, request.size) // fills caches and buffers
			small := f.allocatedFor(request, key, request.size/4)
			large := f.allocatedFor(request, key, request.size)
			// Linear growth gives a factor of 4, and quadratic growth 16.
			if large > 8*small+(1<<20) {
				t.Errorf("%s: allocated %d KiB, but only %d KiB for a quarter of the size", name, large>>10, small>>10)
			}
		}
	})
}

// allocatedFor sends a request and returns the number of bytes that the process allocated meanwhile.
func (f *faultFixture) allocatedFor(l largeRequest, key string, size int) uint64 {
	part, body := items(size, l.item, l.separator), "{}"
	if l.template != "" {
		body = fmt.Sprintf(strings.ReplaceAll(l.template, "KEY", key), part)
	}
	method, path, isRoute := strings.Cut(l.operation, " ")
	if !isRoute {
		method, path = http.MethodPost, "/"
	}
	r, err := http.NewRequest(method, "http://"+f.File.Addr(f.File.Port)+path, strings.NewReader(body))
	kmstest.OK(f.t, err)
	r.Header.Set("Content-Type", "application/json")
	service := "kms"
	if l.operation == "STS" {
		service = "sts"
	} else if !isRoute {
		r.Header.Set("X-Amz-Target", "TrentService."+l.operation)
	}
	switch l.header {
	case "":
	case "?":
		r.URL.RawQuery = part
	default:
		r.Header.Set(l.header, part)
	}
	if !isRoute && !l.withoutSignatures {
		sum, root := sha256.Sum256([]byte(body)), aws.Credentials{AccessKeyID: "test", SecretAccessKey: "test"}
		kmstest.OK(f.t, v4.NewSigner().SignHTTP(f.t.Context(), root, r, hex.EncodeToString(sum[:]), service, "us-east-1", time.Now()))
	}
	if l.manyHeaders {
		for name := range strings.SplitSeq(part, l.separator) {
			if len(r.Header) < size/30 { // grows with the size, up to just under Go 1.27's limit of 500
				r.Header.Set(name, "a")
			}
		}
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	resp, err := f.HTTP.Do(r)
	kmstest.OK(f.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	kmstest.OK(f.t, err)
	runtime.ReadMemStats(&after)
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusBadRequest && resp.StatusCode != http.StatusForbidden {
		f.t.Errorf("%s %s of %d bytes did not reach its parser: status %d: %.200s", l.operation, l.header, size, resp.StatusCode, text)
	}
	return after.TotalAlloc - before.TotalAlloc
}
