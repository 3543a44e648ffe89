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
	"time"

	"github.com/meridian-kms/meridian/region/api/httpserver"
)

const (
	// maxControlBody limits a body that is read into memory.
	maxControlBody = 16 << 20
	// maxValueBytes limits the memory for a decoded body's objects, arrays and parameters, apart from
	// their text. That allows tens of thousands, far more than AWS accepts for these services.
	maxValueBytes = 24 << 20
	// maxSharedDecode is the largest decoded form that counts toward the gateway's memory limit. Larger
	// ones, such as that of an email with attachments, might never fit, so their requests take turns.
	maxSharedDecode = httpserver.MemoryLimit / 2
	// largeDecodeWait limits the wait for such a turn. It is below the timeouts of the AWS SDKs.
	largeDecodeWait = 20 * time.Second
)

// Estimates of the bytes that decoding allocates. Small values dominate: the seven bytes `{"":0},`
// become a map of hundreds.
const (
	textCopies = 4 // the decoder's buffer while it grows, and the strings
	perMap     = 400
	perValue   = 64
)

// readRequest reads the request's body, and reserves the memory to decode it. valueBytes is
// jsonValueBytes, cborValueBytes or formValueBytes.
func (c *call) readRequest(valueBytes func([]byte) int) ([]byte, error) {
	c.r.Body = io.NopCloser(c.r.Body) // after an error, discardBody reads the rest
	body, err := peek(c.r.Context(), &c.r.Body)
	if err == nil {
		err = c.reserveDecoded(len(body), valueBytes(body))
	}
	if err == nil || errors.Is(err, httpserver.ErrBodyEvicted) {
		return body, err
	}
	return nil, &serviceError{http.StatusBadRequest, "ValidationError", "cannot read the request: " + err.Error()}
}

// readResponse reads the body of a JSON service's response. out is nil if the body is not a JSON object.
func (c *call) readResponse(resp *http.Response) (body []byte, out object, err error) {
	body, err = peek(c.r.Context(), &resp.Body)
	if err != nil {
		return nil, nil, err
	}
	if err := c.reserveDecoded(len(body), jsonValueBytes(body)); err != nil {
		return nil, nil, err
	}
	return body, decodeObject(body), nil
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

// reserveDecoded reserves the memory to decode a body of the given length, until c ends.
func (c *call) reserveDecoded(length, valueBytes int) error {
	if valueBytes > maxValueBytes {
		return fmt.Errorf("the body has too many values: they would take more than %d MiB", maxValueBytes>>20)
	}
	size := textCopies*length + valueBytes
	if size <= maxSharedDecode {
		return httpserver.Reserve(c.r.Context(), size)
	}
	if c.hasLargeDecode {
		return nil
	}
	httpserver.ReleaseSlot(c.r.Context())
	ctx, cancel := context.WithTimeout(c.r.Context(), largeDecodeWait)
	defer cancel()
	select {
	case c.largeDecode <- struct{}{}:
		c.hasLargeDecode = true
		return nil
	case <-ctx.Done():
		return httpserver.ErrBodyEvicted
	}
}

// endDecoding lets the next request with a large decoded form proceed.
func (c *call) endDecoding() {
	if c.hasLargeDecode {
		<-c.largeDecode
	}
}

// jsonValueBytes estimates the memory for the objects, arrays and values of a JSON document.
func jsonValueBytes(body []byte) (size int) {
	inString := false
	for i := 0; i < len(body); i++ {
		switch b := body[i]; {
		case b == '"':
			inString = !inString
		case inString:
			if b == '\\' {
				i++ // the escaped character
			}
		case b == '{':
			size += perMap
		case b == '[', b == ',', b == ':':
			size += perValue
		}
	}
	return size
}

// formValueBytes estimates the memory for the parameters of a form.
func formValueBytes(body []byte) int { return 2 * perValue * bytes.Count(body, []byte("&")) }

// replaceRequestBody replaces the body of a request that has been read.
func (c *call) replaceRequestBody(body []byte) {
	c.r.Body = io.NopCloser(bytes.NewReader(body))
	c.r.ContentLength = int64(len(body))
}

// replaceBody replaces the body of a response that has been read.
func replaceBody(resp *http.Response, body []byte) {
	resp.Body = io.NopCloser(bytes.NewReader(body))
	resp.ContentLength = int64(len(body))
	resp.Header.Set("Content-Length", strconv.Itoa(len(body)))
	resp.Header.Del("X-Amz-Crc32")
}
