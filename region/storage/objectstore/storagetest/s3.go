// Package storagetest provides an in-memory fake S3 server for tests.
package storagetest

import (
	"crypto/md5"
	"encoding/base64"
	"encoding/hex"
	"encoding/xml"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// Bucket is the name of the fake server's only bucket.
const Bucket = "safe"

// AlibabaHost is the host suffix of Alibaba OSS buckets. Tests that use it need a custom dialer to
// reach the fake server.
const AlibabaHost = "s3.oss-cn-hangzhou.aliyuncs.com"

// Server is a fake S3 server that implements the operations used by package objectstore.
type Server struct {
	// Env holds the AWS environment variables that point a process at the server.
	Env []string
	// Before, if set, is called for each request to inject errors. A positive result is returned as
	// the HTTP status. A negative one is negated and returned after the request takes effect,
	// simulating a lost response.
	Before func(r *http.Request) int

	// Google makes the server reject signatures that cover Accept-Encoding. Alibaba makes it reject
	// path-style requests.
	Google, Alibaba bool

	mu           sync.Mutex
	files        map[string]object
	uploads      map[string]*multipart
	lastUploadID int
}

// putIDHeader carries the object metadata by which package objectstore recognizes its own upload after a lost
// response.
const putIDHeader = "x-amz-meta-meridian-put"

type object struct {
	bytes []byte
	putID string
}

type multipart struct {
	putID string
	parts map[int][]byte
}

// S3 starts a fake server and applies its Env to this process for the duration of the test, in place of the
// user's own AWS settings.
func S3(t *testing.T) *Server {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "") // restores the value after the test
			os.Unsetenv(name)
		}
	}

	s := Start(t)
	for _, v := range s.Env {
		name, value, _ := strings.Cut(v, "=")
		t.Setenv(name, value)
	}
	return s
}

// Start starts a fake server without changing the environment. Pass Env to child processes.
func Start(t *testing.T) *Server {
	s := &Server{files: map[string]object{}, uploads: map[string]*multipart{}}
	h := httptest.NewServer(s)
	t.Cleanup(h.Close)
	s.Env = []string{
		"AWS_ENDPOINT_URL_S3=" + h.URL,
		"AWS_ACCESS_KEY_ID=writer",
		"AWS_SECRET_ACCESS_KEY=secret",
		"AWS_REGION=",
		"AWS_DEFAULT_REGION=",
		"AWS_PROFILE=",
		"AWS_CONFIG_FILE=/dev/null",
		"AWS_SHARED_CREDENTIALS_FILE=/dev/null",
		"AWS_EC2_METADATA_DISABLED=true",
	}
	return s
}

// Files returns the sorted keys of the stored objects.
func (s *Server) Files() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.files))
}

// Unfinished returns the number of multipart uploads that were neither completed nor aborted.
func (s *Server) Unfinished() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.uploads)
}

// Corrupt modifies the contents of a stored object.
func (s *Server) Corrupt(name string, change func([]byte) []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files[name] = object{bytes: change(slices.Clone(s.files[name].bytes))}
}

// ServeHTTP serves an S3 request with the access key "writer", without verifying its signature.
// s.Before can inject an HTTP error status: a positive one replaces the request, and a negative one
// only its response. s.Google and s.Alibaba imitate the restrictions of those providers.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	injected := 0
	if s.Before != nil {
		injected = s.Before(r)
	}
	if injected > 0 {
		writeError(w, injected, "SlowDown")
		return
	}

	body, err := io.ReadAll(r.Body)
	sum := md5.Sum(body)
	path := r.URL.Path
	if s.Alibaba { // the bucket is in the host name
		path = "/" + strings.TrimSuffix(r.Host, "."+AlibabaHost) + path
	}
	key, inBucket := strings.CutPrefix(path, "/"+Bucket)
	switch {
	case s.Alibaba && !strings.HasSuffix(r.Host, "."+AlibabaHost): // Alibaba rejects path-style requests
		writeError(w, http.StatusForbidden, "SecondLevelDomainForbidden")
		return
	case s.Google && strings.Contains(r.Header.Get("Authorization"), "accept-encoding"):
		// Google Cloud Storage modifies that header before it verifies a signature that covers it.
		writeError(w, http.StatusForbidden, "SignatureDoesNotMatch")
		return
	case err != nil:
		return // the client disconnected
	case !strings.HasPrefix(r.Header.Get("Authorization"), "AWS4-HMAC-SHA256 Credential=writer/"):
		writeError(w, http.StatusForbidden, "AccessDenied")
		return
	case !inBucket:
		writeError(w, http.StatusNotFound, "NoSuchBucket")
		return
	case r.Method == http.MethodPut && r.Header.Get("Content-MD5") != base64.StdEncoding.EncodeToString(sum[:]):
		writeError(w, http.StatusBadRequest, "BadDigest")
		return
	}

	if injected < 0 { // execute the request, but respond with an error
		defer writeError(w, -injected, "InternalError")
		w = httptest.NewRecorder()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serveObject(w, r, strings.TrimPrefix(key, "/"), body)
}

// serveObject serves an accepted request for the object key, or for the bucket if key is empty. The
// caller must hold s.mu.
func (s *Server) serveObject(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	if key == "" {
		s.list(w, r)
		return
	}
	if r.URL.Query().Has("uploads") || r.URL.Query().Has("uploadId") {
		s.multipart(w, r, key, body)
		return
	}
	switch file, exists := s.files[key]; {
	case r.Method == http.MethodPut:
		s.store(w, r, key, object{body, r.Header.Get(putIDHeader)})
	case r.Method == http.MethodDelete:
		delete(s.files, key)
		w.WriteHeader(http.StatusNoContent)
	case !exists:
		writeError(w, http.StatusNotFound, "NoSuchKey")
	default:
		w.Header().Set(putIDHeader, file.putID)
		w.Header().Set("Content-Length", strconv.Itoa(len(file.bytes)))
		if r.Method == http.MethodGet {
			_, _ = w.Write(file.bytes)
		}
	}
}

func (s *Server) store(w http.ResponseWriter, r *http.Request, key string, o object) {
	if _, exists := s.files[key]; exists && r.Header.Get("If-None-Match") == "*" {
		writeError(w, http.StatusPreconditionFailed, "PreconditionFailed")
		return
	}
	s.files[key] = o
	writeXML(w, struct {
		XMLName xml.Name `xml:"CompleteMultipartUploadResult"`
	}{})
}

// multipart serves the operations of a multipart upload. The caller must hold s.mu.
func (s *Server) multipart(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	id := r.URL.Query().Get("uploadId")
	up := s.uploads[id]
	switch {
	case r.URL.Query().Has("uploads"): // CreateMultipartUpload
		s.lastUploadID++
		id = strconv.Itoa(s.lastUploadID)
		// putID is the client's own metadata, which the finished object will carry.
		s.uploads[id] = &multipart{putID: r.Header.Get(putIDHeader), parts: map[int][]byte{}}
		writeXML(w, struct {
			XMLName  xml.Name `xml:"InitiateMultipartUploadResult"`
			UploadId string
		}{UploadId: id})
	case up == nil:
		writeError(w, http.StatusNotFound, "NoSuchUpload")
	case r.Method == http.MethodPut: // UploadPart
		n, _ := strconv.Atoi(r.URL.Query().Get("partNumber"))
		up.parts[n] = body
		sum := md5.Sum(body)
		w.Header().Set("ETag", hex.EncodeToString(sum[:]))
	case r.Method == http.MethodDelete: // AbortMultipartUpload
		delete(s.uploads, id)
		w.WriteHeader(http.StatusNoContent)
	default: // CompleteMultipartUpload
		var wanted struct {
			Part []struct{ PartNumber int }
		}
		if xml.Unmarshal(body, &wanted) != nil {
			writeError(w, http.StatusBadRequest, "MalformedXML")
			return
		}
		o := object{putID: up.putID}
		for _, p := range wanted.Part {
			o.bytes = append(o.bytes, up.parts[p.PartNumber]...)
		}
		delete(s.uploads, id)
		s.store(w, r, key, o)
	}
}

// pageSize is the number of objects per list response. It is small to exercise pagination.
const pageSize = 3

// list serves one page of ListObjectsV2, whose continuation token is the page's last key. It omits
// keys that have the delimiter after the prefix. The caller must hold s.mu.
func (s *Server) list(w http.ResponseWriter, r *http.Request) {
	type content struct {
		Key, LastModified string
		Size              int
	}
	q := r.URL.Query()
	out := struct {
		XMLName               xml.Name `xml:"ListBucketResult"`
		IsTruncated           bool
		NextContinuationToken string `xml:",omitempty"`
		Contents              []content
	}{}
	after := max(q.Get("start-after"), q.Get("continuation-token"))
	for _, key := range slices.Sorted(maps.Keys(s.files)) {
		rest, hasPrefix := strings.CutPrefix(key, q.Get("prefix"))
		if !hasPrefix || key <= after || strings.Contains(rest, q.Get("delimiter")) {
			continue
		}
		out.IsTruncated = len(out.Contents) == pageSize
		if out.IsTruncated {
			out.NextContinuationToken = out.Contents[pageSize-1].Key
			break
		}
		modified := time.Unix(0, 0).UTC().Format(time.RFC3339)
		out.Contents = append(out.Contents, content{key, modified, len(s.files[key].bytes)})
	}
	writeXML(w, out)
}

func writeXML(w io.Writer, value any) {
	_ = xml.NewEncoder(w).Encode(value)
}

func writeError(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	writeXML(w, struct {
		XMLName xml.Name `xml:"Error"`
		Code    string
	}{Code: code})
}
