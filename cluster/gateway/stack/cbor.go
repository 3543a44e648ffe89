package stack

// This file translates requests of the Tagging API from the protocol Smithy RPC v2 CBOR, which the SDK for Go uses,
// to the JSON protocol, which moto and the rest of this package speak. It needs no model of the service, because the
// API has no blobs or timestamps, which the two protocols encode differently.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"reflect"
	"regexp"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/region/api/awsjson"
)

const (
	protocolHeader  = "Smithy-Protocol"
	cborProtocol    = "rpc-v2-cbor"
	cborContentType = "application/cbor"
)

// cborPath matches the path of a request in CBOR, and captures its operation.
var cborPath = regexp.MustCompile(`/service/[\w.]+/operation/(\w+)$`)

// cborDecoder accepts indefinite lengths and unsorted maps, unlike package canonical. cborValueBytes bounds the
// number of items.
var cborDecoder, _ = cbor.DecOptions{ // the options are valid
	DefaultMapType:   reflect.TypeFor[map[string]any](),
	TagsMd:           cbor.TagsForbidden,
	MaxArrayElements: math.MaxInt32,
	MaxMapPairs:      math.MaxInt32,
}.DecMode()

// cborOperation returns the operation of a request in CBOR, or "" for any other request.
func cborOperation(r *http.Request) string {
	match := cborPath.FindStringSubmatch(r.URL.Path)
	if match == nil || r.Header.Get(protocolHeader) != cborProtocol {
		return ""
	}
	return match[1]
}

// translateFromCBOR replaces the body of a request in CBOR with JSON. The headers stay until [call.rewrite], because
// they select the protocol of an error.
func (c *call) translateFromCBOR(operation string) error {
	body, err := c.readTaggingRequest(cborValueBytes)
	if err != nil {
		return err
	}
	text, err := cborToJSON(body)
	if err != nil {
		return invalidParameter("The request is malformed: %v", err)
	}
	c.operation = operation
	c.fromCBOR = true
	c.replaceRequestBody(text)
	return nil
}

func cborToJSON(body []byte) ([]byte, error) {
	in := object{}
	if len(body) > 0 { // an operation without parameters needs no body
		if err := cborDecoder.Unmarshal(body, &in); err != nil {
			return nil, err
		}
	}
	return json.Marshal(in)
}

// addressAsJSON gives a translated request the path and the headers of the JSON protocol.
func addressAsJSON(r *http.Request, operation string) {
	r.URL.Path = "/"
	r.URL.RawPath = ""
	r.Header.Del(protocolHeader)
	r.Header.Del("Accept")
	r.Header.Set("Content-Type", awsjson.ContentType)
	r.Header.Set("X-Amz-Target", "ResourceGroupsTaggingAPI_20170126."+operation)
}

// translateToCBOR converts the backend's response to a translated request.
func (c *call) translateToCBOR(resp *http.Response) error {
	body, out, err := c.readResponse(resp)
	if err != nil {
		return err
	}
	if resp.StatusCode >= http.StatusBadRequest {
		return backendError(resp, body, out)
	}
	if out == nil && len(body) > 0 {
		return fmt.Errorf("its response to %s is not JSON", c.operation)
	}
	setCBORHeaders(resp.Header)
	replaceBody(resp, out.encodeCBOR())
	return nil
}

func setCBORHeaders(h http.Header) {
	h.Set(protocolHeader, cborProtocol)
	h.Set("Content-Type", cborContentType)
}

var (
	xmlErrorCode    = regexp.MustCompile(`<Code>(\w+)</Code>`)
	xmlErrorMessage = regexp.MustCompile(`<Message>(?:<!\[CDATA\[)?([^<]*?)(?:\]\]>)?</Message>`)
)

// backendError returns the error in a response. moto writes some in XML, and responds to a crash with an HTML page.
func backendError(resp *http.Response, body []byte, out object) error {
	inXML := func(field *regexp.Regexp) string {
		if match := field.FindSubmatch(body); match != nil {
			return string(match[1])
		}
		return ""
	}
	headerCode, _, _ := strings.Cut(resp.Header.Get("X-Amzn-Errortype"), ":")
	unexplained := fmt.Sprintf("The emulator behind Meridian's --forward-to responded with status %d.", resp.StatusCode)
	return &serviceError{
		status:  resp.StatusCode,
		code:    cmp.Or(out.text("__type"), headerCode, inXML(xmlErrorCode), "InternalServiceException"),
		message: cmp.Or(out.text("message"), out.text("Message"), inXML(xmlErrorMessage), unexplained),
	}
}

func (o object) encodeCBOR() []byte { return canonical.Marshal(cborValue(map[string]any(o))) }

// cborValue prepares a JSON value for the CBOR encoder, which would take a [json.Number] for a string. It omits null
// fields, as the protocol asks.
func cborValue(value any) any {
	switch v := value.(type) {
	case object:
		return cborValue(map[string]any(v))
	case map[string]any:
		fields := make(map[string]any, len(v))
		for name, field := range v {
			if field != nil {
				fields[name] = cborValue(field)
			}
		}
		return fields
	case []any:
		items := make([]any, len(v))
		for i, item := range v {
			items[i] = cborValue(item)
		}
		return items
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return n
		}
		f, _ := v.Float64() // infinite if it is out of range
		return f
	}
	return value
}

// cborValueBytes estimates the memory for the maps, arrays and values of a CBOR document, from the head of each item
// (RFC 8949, section 3).
func cborValueBytes(body []byte) (size int) {
	const (
		byteString, textString, mapItem = 2, 3, 5    // major types
		oneByte, eightBytes, indefinite = 24, 27, 31 // additional information
	)
	for len(body) > 0 {
		major, info := body[0]>>5, body[0]&0x1f
		body = body[1:]
		argument := uint64(info)
		if info >= oneByte && info <= eightBytes {
			width := min(1<<(info-oneByte), len(body))
			argument = 0
			for _, b := range body[:width] {
				argument = argument<<8 | uint64(b)
			}
			body = body[width:]
		}

		size += perValue
		isString := major == byteString || major == textString
		switch {
		case major == mapItem:
			size += perMap
		case isString && info != indefinite:
			body = body[min(argument, uint64(len(body))):]
		}
	}
	return size
}
