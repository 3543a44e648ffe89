package sdktest

import (
	"context"
	"errors"
	"reflect"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/middleware"

	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// pair is an operation name and an error code.
type pair struct{ operation, code string }

// recorder records which parts of the service model the SDK clients have exercised.
type recorder struct {
	mu           sync.Mutex
	succeeded    map[string]bool // operations that succeeded
	errors       map[pair]string // the first message seen for each operation and code
	generic      map[string]bool // codes that the SDK could not map to a typed error
	status       map[string]int  // HTTP status by error code; 0 if inconsistent or a request ID was missing
	inputFields  map[string]bool // input fields of successful requests, as Operation.Field or Shape.Field
	outputFields map[string]bool // output fields, as Operation.Field or Shape.Field
	values       map[string]bool // enum values in inputs, as Type=VALUE
}

func newRecorder() *recorder {
	return &recorder{
		succeeded: map[string]bool{}, errors: map[pair]string{}, generic: map[string]bool{}, status: map[string]int{},
		inputFields: map[string]bool{}, outputFields: map[string]bool{}, values: map[string]bool{},
	}
}

// client returns a KMS client for the named node that records its requests in r.
func (r *recorder) client(c *nodetest.Cluster, name string, options ...func(*kms.Options)) *kms.Client {
	recorded := func(o *kms.Options) {
		o.APIOptions = append(o.APIOptions, func(s *middleware.Stack) error {
			return s.Initialize.Add(middleware.InitializeMiddlewareFunc("record", r.record), middleware.Before)
		})
	}
	return kms.NewFromConfig(c.Config(name, c.Caller), append([]func(*kms.Options){recorded}, options...)...)
}

// noRetry is an SDK option that disables retries.
func noRetry(o *kms.Options) { o.Retryer = aws.NopRetryer{} }

func (r *recorder) record(ctx context.Context, in middleware.InitializeInput, next middleware.InitializeHandler) (middleware.InitializeOutput, middleware.Metadata, error) {
	out, meta, err := next.HandleInitialize(ctx, in)
	r.mu.Lock()
	defer r.mu.Unlock()
	operation := middleware.GetOperationName(ctx)
	var api smithy.APIError
	switch {
	case err == nil:
		r.succeeded[operation] = true
		r.walk(reflect.ValueOf(in.Parameters), operation, r.inputFields, r.values)
		r.walk(reflect.ValueOf(out.Result), operation, r.outputFields, nil)
	case errors.As(err, &api):
		if _, known := r.errors[pair{operation, api.ErrorCode()}]; !known {
			r.errors[pair{operation, api.ErrorCode()}] = api.ErrorMessage()
		}
		r.recordStatus(api.ErrorCode(), err)
		if generic := new(smithy.GenericAPIError); errors.As(err, &generic) {
			r.generic[api.ErrorCode()] = true
		}
		if api.ErrorCode() == "DryRunOperationException" { // a successful dry run covers the input fields
			r.walk(reflect.ValueOf(in.Parameters), operation, r.inputFields, r.values)
		}
	}
	return out, meta, err
}

// recordError records an error code received by a client other than the SDK.
func (r *recorder) recordError(operation, code string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.errors[pair{operation, code}]; code != "" && !known {
		r.errors[pair{operation, code}] = ""
	}
}

// recordStatus records the HTTP status of an error response.
func (r *recorder) recordStatus(code string, err error) {
	var response *awshttp.ResponseError
	if !errors.As(err, &response) {
		return
	}
	status := response.HTTPStatusCode()
	if response.ServiceRequestID() == "" {
		status = 0
	}
	if before, known := r.status[code]; known && before != status {
		status = 0
	}
	r.status[code] = status
}

// walk adds the nonzero fields of v to fields as "Struct.Field", and its enum values to values. If
// of is not empty, it replaces the outermost struct's name.
func (r *recorder) walk(v reflect.Value, of string, fields, values map[string]bool) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			r.walk(v.Elem(), of, fields, values)
		}
	case reflect.Slice:
		for i := range v.Len() {
			r.walk(v.Index(i), "", fields, values)
		}
	case reflect.String:
		if values != nil && v.Type().PkgPath() != "" {
			values[v.Type().Name()+"="+v.String()] = true
		}
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[time.Time]() {
			return
		}
		if of == "" {
			of = v.Type().Name()
		}
		for f, m := range v.Fields() {
			if f.IsExported() && f.Name != "ResultMetadata" && !m.IsZero() {
				fields[of+"."+f.Name] = true
				r.walk(m, "", fields, values)
			}
		}
	}
}

// fieldsOf adds all fields of a service model type to list, recursively, named as in walk.
func fieldsOf(t reflect.Type, of string, list map[string]bool) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return
	}
	if of == "" {
		of = t.Name()
	}
	for f := range t.Fields() {
		name := of + "." + f.Name
		if !list[name] {
			list[name] = true
			fieldsOf(f.Type, "", list)
		}
	}
}
