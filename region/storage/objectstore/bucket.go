package objectstore

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/region/storage/internal/awsconfig"
)

const (
	// partBytes is the multipart upload part size. Some S3 implementations require all parts but
	// the last to be equal and at least 5 MiB.
	partBytes = 8 << 20
	// maxParts is S3's limit on the parts of a multipart upload.
	maxParts = 10_000
	// cleanupTimeout limits the follow-up requests sent after an upload fails or is canceled.
	cleanupTimeout = 15 * time.Second
	// uploadIDKey is the object metadata key that lets Put recognize its own upload after a lost
	// response.
	uploadIDKey = "meridian-put"
)

// bucket is a Place in S3-compatible storage.
type bucket struct {
	*s3.Client
	name, prefix string // prefix is empty or ends with a slash
}

// openBucket returns a client for the objects under prefix in the named bucket, at AWS or at the
// S3-compatible endpoint in the AWS configuration.
func openBucket(ctx context.Context, name, prefix string) (*bucket, error) {
	c, err := awsconfig.ForS3(ctx)
	if err != nil {
		return nil, fmt.Errorf("load AWS configuration for %s%s: %w", scheme, name, err)
	}
	region := c.Region
	client := s3.NewFromConfig(c, func(o *s3.Options) {
		if o.BaseEndpoint != nil { // other S3 implementations may lack virtual-hosted buckets and Regions
			o.UsePathStyle = !requiresVirtualHost(*o.BaseEndpoint)
			if region == "" {
				region = "us-east-1"
			}
		}
		o.Region = region
		followBucketRegion(o)
		limitStalls(o)
		// Older S3 implementations reject the SDK's default checksums, so Put sends Content-MD5
		// instead.
		o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
		o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
		// Do not sign Accept-Encoding, which Google Cloud Storage modifies before it verifies the signature.
		o.APIOptions = append(o.APIOptions, unsignedEncoding)
	})
	if region == "" {
		return nil, fmt.Errorf(
			"no Region for %s%s: set AWS_REGION, or AWS_ENDPOINT_URL_S3 for other S3-compatible storage", scheme, name,
		)
	}
	return &bucket{Client: client, name: name, prefix: prefix}, nil
}

// requiresVirtualHost reports whether an endpoint rejects path-style requests, as Alibaba OSS does
// (https://www.alibabacloud.com/help/doc-detail/389025.html, "Request style").
func requiresVirtualHost(endpoint string) bool {
	at, err := url.Parse(endpoint)
	return err == nil && strings.HasSuffix(at.Hostname(), ".aliyuncs.com")
}

// unsignedEncoding excludes Accept-Encoding from the signature, as the AWS CLI does. Google Cloud
// Storage modifies that header before verifying the signature
// (https://github.com/aws/aws-sdk-go-v2/issues/1816).
func unsignedEncoding(stack *middleware.Stack) error {
	const header, signing = "Accept-Encoding", "Signing"
	set := func(name, value string) middleware.FinalizeMiddleware {
		finalize := func(
			ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler,
		) (middleware.FinalizeOutput, middleware.Metadata, error) {
			if r, ok := in.Request.(*smithyhttp.Request); ok {
				r.Header.Del(header)
				if value != "" {
					r.Header.Set(header, value)
				}
			}
			return next.HandleFinalize(ctx, in)
		}
		return middleware.FinalizeMiddlewareFunc(name, finalize)
	}
	return errors.Join(
		stack.Finalize.Insert(set("without "+header, ""), signing, middleware.Before),
		// Prevents transparent gzip decompression.
		stack.Finalize.Insert(set("with "+header, "identity"), signing, middleware.After),
	)
}

func (b *bucket) String() string { return scheme + b.name + "/" + b.prefix }

// Put implements [Place]. It uploads r as a new object, or returns fs.ErrExist if the name is taken.
// The object's metadata gets a random ID, by which Put recognizes its own upload after an error.
func (b *bucket) Put(ctx context.Context, name string, r io.Reader) error {
	if err := check(name); err != nil {
		return err
	}
	switch _, err := b.head(ctx, name); {
	case err == nil:
		return b.exists(name)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	u := upload{bucket: b, key: aws.String(b.prefix + name), id: uuid.NewString()}
	err := u.run(ctx, r)
	if err == nil {
		return nil
	}
	if inputErr, ok := errors.AsType[readError](err); ok { // r failed, not S3
		return inputErr.error
	}
	// The upload may have succeeded with its response lost, so check whether the object is ours.
	cleanupCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	found, headErr := b.head(cleanupCtx, name)
	switch {
	case headErr != nil:
		return b.explain("store", name, err)
	case found.Metadata[uploadIDKey] != u.id:
		return b.exists(name)
	}
	return nil
}

func (b *bucket) head(ctx context.Context, name string) (*s3.HeadObjectOutput, error) {
	key := aws.String(b.prefix + name)
	out, err := b.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &b.name, Key: key})
	var respErr *smithyhttp.ResponseError
	// HEAD errors have no body, so repeat with GET to learn the reason.
	if errors.As(err, &respErr) && respErr.HTTPStatusCode() != http.StatusNotFound {
		if read, getErr := b.GetObject(ctx, &s3.GetObjectInput{Bucket: &b.name, Key: key}); getErr != nil {
			err = getErr
		} else {
			read.Body.Close()
			// GET may have succeeded because the body of its first error named the bucket's Region.
			out, err = b.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &b.name, Key: key})
		}
	}
	return out, b.explain("stat", name, err)
}

func (b *bucket) exists(name string) error {
	return &fs.PathError{Op: "store", Path: b.String() + name, Err: fs.ErrExist}
}

// explain wraps an S3 error in an fs.PathError and maps a missing object to fs.ErrNotExist.
func (b *bucket) explain(op, name string, err error) error {
	if err == nil {
		return nil
	}
	var api smithy.APIError
	var status interface{ HTTPStatusCode() int }
	switch {
	case errors.As(err, &api) && (api.ErrorCode() == "NoSuchKey" || api.ErrorCode() == "NotFound"):
		err = fs.ErrNotExist
	// Some 403 responses carry no details.
	case errors.As(err, &status) && status.HTTPStatusCode() == http.StatusForbidden:
		key, _ := b.Options().Credentials.Retrieve(context.Background()) // cached by the SDK
		err = fmt.Errorf("access key %.40q lacks permission, or its secret is wrong: %w", key.AccessKeyID, err)
		if reason, ok := awsconfig.FallbackReason(key); ok {
			err = fmt.Errorf("cannot load your AWS credentials (%s), and %w", reason, err)
		}
	}
	return &fs.PathError{Op: op, Path: b.String() + name, Err: err}
}

// readError marks an error from Put's input reader, as opposed to an S3 error.
type readError struct{ error }

// upload holds the state of one Put.
type upload struct {
	*bucket
	key *string
	id  string // stored in the object metadata under uploadIDKey
}

func (u *upload) run(ctx context.Context, r io.Reader) error {
	var buf bytes.Buffer
	part, last, err := readPart(&buf, r)
	if err != nil {
		return err
	}
	if !last {
		return u.parts(ctx, part, &buf, r)
	}
	return ifNew(func(none *string) error {
		_, err := u.PutObject(ctx, &s3.PutObjectInput{
			Bucket:      &u.name,
			Key:         u.key,
			Body:        bytes.NewReader(part),
			ContentMD5:  sum(part),
			IfNoneMatch: none,
			Metadata:    map[string]string{uploadIDKey: u.id},
		})
		return err
	})
}

// parts performs a multipart upload. The object is invisible until the upload completes. part is the
// first part, which the caller has read; the others are read from r into buf.
func (u *upload) parts(ctx context.Context, part []byte, buf *bytes.Buffer, r io.Reader) (err error) {
	created, err := u.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{
		Bucket:   &u.name,
		Key:      u.key,
		Metadata: map[string]string{uploadIDKey: u.id}, // lets Put recognize the object after a lost response
	})
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			u.abort(ctx, created.UploadId)
		}
	}()

	var done []types.CompletedPart
	last := false // whether part is known to be the last one
	for len(part) > 0 {
		n := aws.Int32(int32(len(done) + 1)) // part numbers start at 1
		if *n > maxParts {
			return fmt.Errorf("file exceeds %d GiB", maxParts*partBytes>>30)
		}
		sent, err := u.UploadPart(ctx, &s3.UploadPartInput{
			Bucket:     &u.name,
			Key:        u.key,
			UploadId:   created.UploadId,
			PartNumber: n,
			Body:       bytes.NewReader(part),
			ContentMD5: sum(part),
		})
		if err != nil {
			return err
		}
		done = append(done, types.CompletedPart{ETag: sent.ETag, PartNumber: n})
		if last {
			break
		}
		if part, last, err = readPart(buf, r); err != nil {
			return err
		}
	}

	// ifNew sets If-None-Match where the server supports it, so that an existing object is not overwritten.
	return ifNew(func(ifNoneMatch *string) error {
		_, err := u.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{
			Bucket:          &u.name,
			Key:             u.key,
			UploadId:        created.UploadId,
			MultipartUpload: &types.CompletedMultipartUpload{Parts: done},
			IfNoneMatch:     ifNoneMatch,
		})
		return err
	})
}

// abort cancels a multipart upload, even if ctx is done. Its parts would otherwise be billed
// indefinitely.
func (u *upload) abort(ctx context.Context, id *string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	_, _ = u.AbortMultipartUpload(ctx, &s3.AbortMultipartUploadInput{Bucket: &u.name, Key: u.key, UploadId: id})
}

// readPart reads up to partBytes into buf and reports whether r is exhausted.
func readPart(buf *bytes.Buffer, r io.Reader) (part []byte, last bool, err error) {
	buf.Reset()
	n, err := io.CopyN(buf, r, partBytes)
	if err != nil && err != io.EOF { // a wrapped EOF is a failure of r, such as a broken connection
		return nil, false, readError{err}
	}
	return buf.Bytes(), n < partBytes, nil
}

func sum(part []byte) *string {
	s := md5.Sum(part) // detects corruption only; SigV4 and TLS prevent tampering
	return aws.String(base64.StdEncoding.EncodeToString(s[:]))
}

// ifNew runs a conditional write with If-None-Match: *, and retries unconditionally if the server
// does not support that header.
func ifNew(call func(none *string) error) error {
	err := call(aws.String("*"))
	var api smithy.APIError
	if errors.As(err, &api) && api.ErrorCode() == "NotImplemented" {
		return call(nil)
	}
	return err
}

func (b *bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := check(name); err != nil {
		return nil, err
	}
	out, err := b.GetObject(ctx, &s3.GetObjectInput{Bucket: &b.name, Key: aws.String(b.prefix + name)})
	if err != nil {
		return nil, b.explain("read", name, err)
	}
	return &content{out.Body, func(err error) error { return b.explain("read", name, err) }}, nil
}

// content wraps an object's body so that read errors include the object's name.
type content struct {
	io.ReadCloser
	explain func(error) error
}

func (c *content) Read(p []byte) (int, error) {
	n, err := c.ReadCloser.Read(p)
	if err != nil && err != io.EOF {
		err = c.explain(err)
	}
	return n, err
}

func (b *bucket) List(ctx context.Context, after string) iter.Seq2[File, error] {
	return func(yield func(File, error) bool) {
		in := s3.ListObjectsV2Input{Bucket: &b.name, Prefix: &b.prefix, Delimiter: aws.String("/")}
		if after != "" {
			in.StartAfter = aws.String(b.prefix + after)
		}
		for pages := s3.NewListObjectsV2Paginator(b, &in); pages.HasMorePages(); {
			page, err := pages.NextPage(ctx)
			if err != nil {
				yield(File{}, b.explain("list", "", err))
				return
			}
			for _, o := range page.Contents {
				name := strings.TrimPrefix(aws.ToString(o.Key), b.prefix)
				if check(name) != nil || strings.HasPrefix(name, ".") || name <= after {
					continue // such as the marker object of an empty directory
				}
				if !yield(File{Name: name, Bytes: aws.ToInt64(o.Size), Time: aws.ToTime(o.LastModified)}, nil) {
					return
				}
			}
		}
	}
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	if err := check(name); err != nil {
		return err
	}
	_, err := b.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b.name, Key: aws.String(b.prefix + name)})
	err = b.explain("delete", name, err)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
