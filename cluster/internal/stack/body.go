package stack

// This file reads the bodies that the proxy must inspect. They count toward the gateway's memory limit,
// as do their decoded forms. All other bodies, such as S3 objects, are streamed.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"github.com/meridian-kms/meridian/region/httpserver"
)

const (
	// maxControlBody limits a body that is read into memory.
	maxControlBody = 16 << 20
	// maxDecoded limits a body together with its decoded form. The largest request that AWS accepts for
	// these services is a CloudFormation template of 1 MB.
	maxDecoded = httpserver.MemoryLimit * 3 / 4
)

// readRequest reads the request's body, and reserves the memory to decode it.
func (c *call) readRequest() ([]byte, error) {
	c.r.Body = io.NopCloser(c.r.Body) // after an error, discardBody reads the rest
	body, err := peek(c.r.Context(), &c.r.Body)
	if err == nil {
		err = reserveDecoded(c.r.Context(), body)
	}
	if err == nil || errors.Is(err, httpserver.ErrBodyEvicted) {
		return body, err
	}
	return nil, &serviceError{http.StatusBadRequest, "ValidationError", "cannot read the request: " + err.Error()}
}

// peek reads a body and replaces it with a copy. ctx is that of the client's request.
func peek(ctx context.Context, body *io.ReadCloser) ([]byte, error) {
	defer (*body).Close()
	data, err := io.ReadAll(reservingReader{ctx, io.LimitReader(*body, maxControlBody+1)})
	if err != nil {
		return nil, err
	}
	if len(data) > maxControlBody {
		return nil, fmt.Errorf("the body is larger than %d bytes", maxControlBody)
	}
	*body = io.NopCloser(bytes.NewReader(data))
	return data, nil
}

// reservingReader reserves memory for the bytes that it reads.
type reservingReader struct {
	ctx context.Context
	io.Reader
}

// Read implements io.Reader.
func (r reservingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err := httpserver.Reserve(r.ctx, n); err != nil {
		return 0, err
	}
	return n, err
}

// reserveDecoded reserves the memory to decode a JSON document or a form.
func reserveDecoded(ctx context.Context, body []byte) error {
	size := decodedSize(body)
	if len(body)+size > maxDecoded {
		return fmt.Errorf("the decoded body would be larger than %d MiB", maxDecoded>>20)
	}
	return httpserver.Reserve(ctx, size)
}

// decodedSize estimates the bytes that decoding body allocates. Small values dominate: the seven bytes
// `{"":0},` become a map of hundreds. Punctuation inside strings counts too, which errs on the safe side.
func decodedSize(body []byte) int {
	const (
		copies   = 4 // the decoder's buffer while it grows, and the strings
		perMap   = 400
		perValue = 64
	)
	size := copies * len(body)
	for _, b := range body {
		switch b {
		case '{':
			size += perMap
		case '[', ',', ':', '&', '=':
			size += perValue
		}
	}
	return size
}

// replaceBody replaces the body of a response that has been read.
func replaceBody(resp *http.Response, body []byte) {
	resp.Body = io.NopCloser(bytes.NewReader(body))
	resp.ContentLength = int64(len(body))
	resp.Header.Set("Content-Length", strconv.Itoa(len(body)))
	resp.Header.Del("X-Amz-Crc32")
}
