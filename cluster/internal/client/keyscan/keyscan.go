// Package keyscan sends the requests with which `meridian seed from` and `meridian loss --from` read an account's keys.
package keyscan

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// KeyID returns the ID in a key ID or key ARN.
func KeyID(s string) string { return s[strings.LastIndex(s, "/")+1:] }

// Unreadable reports whether err concerns one key or permission. Any other error, such as expired
// credentials or lasting throttling, ends the scan, because it would leave the result arbitrarily incomplete.
func Unreadable(err error) bool {
	e, ok := errors.AsType[*endpoint.APIError](err)
	if !ok {
		return false
	}
	switch e.Response.Code {
	case kmsapi.AccessDeniedException, kmsapi.NotFoundException,
		kmsapi.KMSInvalidStateException, kmsapi.UnsupportedOperationException:
		return true
	}
	return e.Response.Unimplemented()
}

// untilFound repeats read for 7 seconds while it returns NotFoundException: AWS KMS is eventually
// consistent, and may list a new key before other operations find it.
func untilFound(ctx context.Context, read func() error) error {
	for delay := time.Second; ; delay *= 2 {
		err := read()
		e, ok := errors.AsType[*endpoint.APIError](err)
		notFound := ok && e.Response.Code == kmsapi.NotFoundException
		if !notFound || delay > 4*time.Second {
			return err
		}
		if err := wake.Sleep(ctx, delay); err != nil {
			return err
		}
	}
}

// Get sends a request about a key and decodes the response into out.
func Get(ctx context.Context, e endpoint.Endpoint, region, id, operation string, out any) error {
	input := map[string]any{"KeyId": id}
	if operation == "GetKeyPolicy" {
		input["PolicyName"] = "default" // required by older emulators
	}
	return untilFound(ctx, func() error {
		a, err := e.Call(ctx, region, operation, input)
		if err != nil {
			return fmt.Errorf("%s: %w", operation, err)
		}
		if a.Code != "" {
			return &endpoint.APIError{Operation: operation, Region: region, Response: a}
		}
		return decode(operation, a.Output, out)
	})
}

// List returns all items of a list that belongs to a key.
func List[T any](ctx context.Context, e endpoint.Endpoint, region, id, operation, field string) (items []T, err error) {
	err = untilFound(ctx, func() error {
		items = nil
		return e.List(ctx, region, operation, map[string]any{"KeyId": id}, field, func(item any) error {
			items = append(items, *new(T))
			return decode(operation, item, &items[len(items)-1])
		})
	})
	return items, err
}

func decode(operation string, value, out any) error {
	raw, err := json.Marshal(value)
	if err == nil {
		err = json.Unmarshal(raw, out)
	}
	if err != nil {
		return fmt.Errorf("%s: %w: %w", operation, endpoint.ErrNotKMS, err)
	}
	return nil
}
