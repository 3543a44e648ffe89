package controlapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/client/freshness"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
)

// Inspector returns an Inspector that queries the server over HTTP.
func (c *Client) Inspector() Inspector { return remoteInspector{c} }

type remoteInspector struct{ api *Client }

func (r remoteInspector) Summary(ctx context.Context) (Summary, error) {
	return call[Summary](ctx, r.api, http.MethodGet, "/summary", nil)
}

func (r remoteInspector) FaultHistory(ctx context.Context) (faultlog.History, error) {
	return r.api.FaultHistory(ctx, time.Time{})
}

func (r remoteInspector) Status(ctx context.Context) (view.Status, error) {
	return call[view.Status](ctx, r.api, http.MethodGet, "/status", nil)
}

func (r remoteInspector) FindKey(ctx context.Context, account, name string, regions []string) (client.KeyName, error) {
	query := url.Values{"name": {name}, "account": {account}, "regions": {strings.Join(regions, ",")}}
	key, err := call[ResolvedKey](ctx, r.api, http.MethodGet, "/keys/resolve?"+query.Encode(), nil)
	return client.KeyName{ID: key.ID, Account: key.Account, Region: key.Region}, err
}

func (r remoteInspector) Keys(ctx context.Context, q KeyQuery) (KeyStates, error) {
	query := url.Values{
		"regions": {strings.Join(q.Regions, ",")},
		"account": {q.Account},
		"limit":   {strconv.Itoa(q.Limit)},
	}
	return call[KeyStates](ctx, r.api, http.MethodGet, "/keys?"+query.Encode(), nil)
}

func (r remoteInspector) KeyStates(
	ctx context.Context, regions []string, key client.KeyName, at adminapi.KeyQuery,
) (KeyStates, error) {
	query := url.Values{
		"id":      {key.ID},
		"account": {key.Account},
		"regions": {strings.Join(regions, ",")},
		"seq":     {strconv.FormatUint(at.Seq, 10)},
		"at":      {strconv.FormatInt(at.AtMillis, 10)},
	}
	return call[KeyStates](ctx, r.api, http.MethodGet, "/keys/state?"+query.Encode(), nil)
}

func (r remoteInspector) Explain(
	ctx context.Context, region string, q adminapi.Question,
) (adminapi.ExplainResponse, error) {
	return call[adminapi.ExplainResponse](ctx, r.api, http.MethodPost, "/explain?region="+url.QueryEscape(region), q)
}

func (r remoteInspector) Events(
	ctx context.Context, regions []string, q adminapi.EventQuery, show func(*timeline.Entry) error,
) error {
	query := url.Values{
		"regions": {strings.Join(regions, ",")},
		"key":     {q.Key},
		"from":    {strconv.FormatUint(q.From, 10)},
		"follow":  {strconv.FormatBool(q.Follow)},
	}
	err := r.readStream(ctx, "/events?"+query.Encode(), func(item json.RawMessage) error {
		var e timeline.Entry
		if err := json.Unmarshal(item, &e); err != nil {
			return err
		}
		return show(&e)
	})
	if q.Follow && endedByReset(err) {
		return freshness.ErrReplaced
	}
	return err
}

func (r remoteInspector) Audit(ctx context.Context, q client.AuditQuery, show func(*audit.Record) error) error {
	query := url.Values{
		"regions": {strings.Join(q.Regions, ",")},
		"key":     {q.Key},
		"failed":  {strconv.FormatBool(q.Failed)},
		"follow":  {strconv.FormatBool(q.Follow)},
	}
	err := r.readStream(ctx, "/audit?"+query.Encode(), func(item json.RawMessage) error {
		record, err := audit.Parse(string(item))
		if err != nil {
			return err
		}
		return show(record)
	})
	if q.Follow && endedByReset(err) {
		return freshness.ErrReplaced
	}
	return err
}

func endedByReset(err error) bool {
	rejection, rejected := errors.AsType[*Error](err)
	return rejected && rejection.Message == resetReason
}

// readStream passes each item of a JSON Lines response to show. Like the streams of package client,
// it ends without an error when ctx is done.
func (r remoteInspector) readStream(ctx context.Context, path string, show func(json.RawMessage) error) error {
	resp, err := r.api.send(ctx, http.MethodGet, path, nil)
	if err != nil {
		return unlessDone(ctx, err)
	}
	defer resp.Body.Close()
	lines := json.NewDecoder(resp.Body)
	for {
		var line StreamLine
		if err := lines.Decode(&line); err != nil {
			return unlessDone(ctx, fmt.Errorf("%w: the connection to %s broke: %w", client.ErrUnknown, r.api.URL, err))
		}
		switch {
		case line.Error != "":
			return &Error{Status: line.Status, Message: line.Error}
		case line.End:
			return nil
		case line.Source != nil:
			freshness.Report(ctx, *line.Source)
		case line.Warning != "":
			if r.api.Note != nil {
				r.api.Note("%s", line.Warning)
			}
		default:
			if err := show(line.Item); err != nil {
				return err
			}
		}
	}
}

func unlessDone(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}
