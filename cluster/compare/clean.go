package compare

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/internal/jsonpath"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// prefix, followed by eight hex digits, forms the name of a comparison run. That name marks the
// keys and aliases that the run creates.
const prefix = "meridian-compare-"

// runName matches a description or alias name that begins with the name of a run.
var runName = regexp.MustCompile(`^(alias/)?` + prefix + `[0-9a-f]{8}\b`)

// Clean removes the keys and aliases of all runs, including any that are still in progress. It
// returns the number of keys whose deletion it scheduled. It continues after a failure, and its
// error lists everything that may remain.
func Clean(ctx context.Context, e endpoint.Endpoint, o Options) (keys int, err error) {
	r := newRunner(e, o)
	regionsNamed := len(r.Regions) > 0
	wanted := regionsPerRun // without named Regions, a run uses the first that respond, so find the same ones
	if regionsNamed {
		wanted = 1 // just check that the endpoint is up; scanning then reports each named Region that fails
	}
	responding, err := r.probe(ctx, wanted)
	if err != nil {
		return 0, fmt.Errorf("%w: %s: %w", ErrNoResults, e.URL, err)
	}
	if !regionsNamed {
		r.Regions = responding
	}
	// scan lists what it finds in r.created, as if this runner had created it, so that the cleanup of a normal
	// run applies.
	var left []string
	for _, region := range r.Regions {
		unexamined := r.scan(ctx, region)
		left = append(left, unexamined...)
	}
	keys, more := r.removeAll(ctx, r.created.resources)
	left = append(left, more...)
	if len(left) > 0 {
		return keys, r.leftoverError(left)
	}
	return keys, nil
}

// scan finds the aliases and keys that any comparison run left in a Region, and adds them to the cleanup
// inventory, r.created. Their names or descriptions begin with the name of a run, which runName matches. It
// returns a description of everything that it could not examine.
func (r *runner) scan(ctx context.Context, region string) (failures []string) {
	err := r.reader().List(ctx, region, "ListAliases", map[string]any{}, "Aliases", func(item any) error {
		if name := endpoint.Text(item, "AliasName"); runName.MatchString(name) {
			// An emulator that ignores the Region lists the same alias everywhere. Use its ARN to add it only once.
			aliasRegion := regionOfARN(endpoint.Text(item, "AliasArn"), region)
			r.created.add(aliasResource, aliasRegion, name)
		}
		return nil
	})
	if err != nil {
		failures = append(failures, fmt.Sprintf("cannot list the aliases in %s: %v", region, err))
	}
	denied := 0
	err = r.reader().List(ctx, region, "ListKeys", map[string]any{}, "Keys", func(item any) error {
		id := endpoint.Text(item, "KeyId")
		resp, err := r.reader().Call(ctx, region, "DescribeKey", map[string]any{"KeyId": id})
		switch {
		case err != nil:
			return err
		case resp.Code == kmsapi.AccessDeniedException:
			denied++ // usual for other people's keys, so not a failure
		case resp.Code != "":
			failures = append(failures, fmt.Sprintf("cannot read key %s in %s: %s", id, region, resp))
		case runName.MatchString(endpoint.Text(resp.Output, "KeyMetadata.Description")):
			r.addFamily(region, id, resp.Output) // the key and, if it is multi-Region, its primary and replicas
		}
		return nil
	})
	if err != nil {
		failures = append(failures, fmt.Sprintf("cannot list the keys in %s: %v", region, err))
	}
	if denied > 0 {
		r.Notify("skipped %s in %s for which DescribeKey is denied", view.Count(denied, "key"), region)
	}
	return failures
}

// regionOfARN returns the Region of "arn:PARTITION:SERVICE:REGION:ACCOUNT:RESOURCE", or fallback if s has too few
// fields.
func regionOfARN(s, fallback string) string {
	if parts := strings.SplitN(s, ":", 6); len(parts) == 6 {
		return parts[3]
	}
	return fallback
}

// addFamily adds a described key and its related multi-Region keys to the inventory. Replicas do
// not inherit the description, and any of them may have become the primary.
func (r *runner) addFamily(region, id string, described any) {
	const config = "KeyMetadata.MultiRegionConfiguration."
	replicas, _ := jsonpath.At(described, config+"ReplicaKeys")
	list, _ := replicas.([]any)
	for _, replica := range list {
		r.created.add(replicaResource, endpoint.Text(replica, "Region"), id)
	}
	if primary := endpoint.Text(described, config+"PrimaryKey.Region"); primary != "" && primary != region {
		r.created.add(keyResource, primary, id)
	}
	if !pendingDeletion(described) {
		r.created.add(keyResource, region, id)
	}
}

// cleanCommand returns the shell command that calls Clean with the same Regions and credentials.
func cleanCommand(url string, o Options) string {
	command := "meridian compare " + shellquote.Join(url) + " --clean"
	if len(o.Regions) > 0 {
		command += " --regions " + shellquote.Join(strings.Join(o.Regions, ","))
	}
	if o.Profile != "" {
		command += " --profile " + shellquote.Join(o.Profile)
	}
	return command
}
