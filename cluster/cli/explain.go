package cli

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/internal/textfile"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/region/adminapi"
)

func (a *app) explain() *cobra.Command {
	var o explainFlags
	cmd := a.declare(traits{readOnly: true, view: true, acceptsEndpoint: true}, &cobra.Command{
		Use:   "explain [REQUEST] | explain --principal ARN --action kms:ACTION | explain --policy FILE",
		Short: "Explain why a request was denied or failed, or would be denied",
		Long: `Shows why a request failed, as far as the server knows, and the next step. For a denial, it shows
the policy statement or grant that decides, the conditions that it tests, and the statements and
grants that almost match.

REQUEST is a request's number in "meridian calls", or its request ID. The default is the latest
failure, in --region if that is set. A request is evaluated with the key's state, policy and grants
of that time, and a rejected key policy as with --policy.

--principal and --action evaluate a request that was never sent.
--principal is the ARN of an account root, user, role or role session, a unique ID, or a service
name. --key is a key ID, alias or ARN; omit it for actions that take no key. --context sets
condition keys (names starting with aws: or kms:) and encryption context entries.

The Region's leader evaluates the request, or any node with --consistency eventual. --as-of uses
the key's policy and grants from an earlier point. Principals and their policies always come
from the current identity file.

--policy validates a key policy file and locates any principal for which AWS would reject it.
Combined with a principal, an action and a key, the file is used instead of the key's policy.

Exit codes: 0 allowed; 1 denied or failed, or the --policy file is invalid; 2 no such request.`,
		Example: `  meridian explain
  meridian explain 12
  meridian explain --principal arn:aws:iam::111122223333:user/alice --action kms:Decrypt --key alias/app --context app=x
  meridian explain --principal arn:aws:iam::111122223333:role/r --action kms:CreateKey --region eu-west-1 -o json
  meridian explain --principal arn:aws:iam::111122223333:root --action kms:Encrypt --key 1234abcd-12ab-34cd-56ef-1234567890ab --as-of 42
  meridian explain --policy policy.json`,
		Args: argsBetween(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 || !slices.ContainsFunc([]string{"principal", "action", "policy"}, cmd.Flags().Changed) {
				return a.explainServed(cmd, args, o.region)
			}
			hasRequest := o.query.Principal != "" && o.query.Action != ""
			onlyPolicy := o.policyFile != "" && o.query.Principal == "" && o.query.Action == ""
			if !hasRequest && !onlyPolicy {
				return missingArgs(cmd)
			}
			return a.runExplain(cmd.Context(), &o)
		},
	})
	f := cmd.Flags()
	f.StringVar(&o.query.Principal, "principal", "", "caller to evaluate: an ARN, a unique ID or a service name")
	f.StringVar(&o.query.Action, "action", "", "action to evaluate, such as kms:Decrypt")
	f.StringVar(&o.query.Key, "key", "", "key ID, alias or ARN")
	f.StringVar(&o.viaService, "via-service", "",
		"evaluate the request as made for the principal by this service, such as s3")
	f.StringArrayVar(&o.context, "context", nil,
		"condition key or encryption context entry, as NAME=VALUE (repeatable)")
	f.StringArrayVar(&o.query.Tokens, "grant-token", nil, "grant token to include in the request (repeatable)")
	f.StringVar(&o.policyFile, "policy", "",
		"key policy file to validate and to use instead of the key's stored policy")
	f.StringVar(&o.region, "region", "",
		"Region that evaluates the request (default: the Region in the key's ARN, or the first Region)")
	f.StringVar(&o.query.Consistency, "consistency", "strong",
		"strong reflects all acknowledged writes; eventual uses any node's local state")
	f.StringVar(&o.asOf, "as-of", "", "evaluate as of a log sequence number or a time (UTC unless it has a zone)")
	return cmd
}

// explainServed explains a request that the server has seen. It fails unless that request succeeded.
func (a *app) explainServed(cmd *cobra.Command, args []string, region string) error {
	describesRequest := strings.Fields("principal action policy key via-service context grant-token consistency as-of")
	if slices.ContainsFunc(describesRequest, cmd.Flags().Changed) || slices.Contains(args, "") {
		return fmt.Errorf("%w: give a REQUEST from `meridian calls` and at most --region, "+
			"or describe a request with --principal and --action", operate.ErrUsage)
	}
	var x controlapi.ExplainedRequest
	path := "/explain?" + url.Values{"request": args, "region": {region}}.Encode()
	err := a.preferGateway(cmd.Context(), func(api *controlapi.Client) error {
		return api.Do(cmd.Context(), http.MethodGet, path, nil, &x)
	})
	if err != nil {
		return err
	}
	if err := a.show(x, a.explainedText(x)); err != nil {
		return err
	}
	if callResult(x.Request) != strconv.Itoa(http.StatusOK) {
		return errReported
	}
	return nil
}

func (a *app) explainedText(r controlapi.ExplainedRequest) string {
	c := r.Request
	text := escape.Sprintf("%s in %s at %s, request ID %s: %s\n",
		c.Operation, c.Region, c.Time.Format(time.TimeOnly), c.RequestID, callResult(c))
	if c.Message != "" {
		text += escape.Sprintf("error: %s\n", c.Message)
	}
	if c.Rule != "" {
		text += escape.Sprintf("fault: %s, injected by rule %s\n", c.Injected, c.Rule)
	} else if c.Injected != "" {
		text += escape.Sprintf("fault: %s\n", c.Injected)
	}
	if r.ExplainResponse != nil {
		decision := *r.ExplainResponse
		decision.Message = "" // that of the response is above
		text += view.Reasons(decision)
	}
	if r.Caveat != "" {
		text += escape.Sprintf("note:  %s\n", r.Caveat)
	}
	if r.Cause != "" {
		text += escape.Sprintf("cause: %s\n", r.Cause)
	}
	if r.Next != "" {
		text += escape.Sprintf("next:  %s\n", a.expandCommands(r.Next))
	}
	return text
}

// explainFlags holds the flags of `meridian explain`.
type explainFlags struct {
	query      adminapi.Question // the fields that flags set directly; see explainQuery
	region     string
	asOf       string
	policyFile string
	viaService string
	context    []string // NAME=VALUE
}

// runExplain asks a Region whether it would authorize a request, and prints the reasons for the decision.
// It fails if the request would be denied. Without --region, it asks the Region in the key's ARN, or else
// the cluster's first Region.
func (a *app) runExplain(ctx context.Context, f *explainFlags) error {
	q, err := a.explainQuery(ctx, f)
	if err != nil {
		return err
	}
	inspector, err := a.inspector(ctx) // read-only access to the cluster
	if err != nil {
		return err
	}
	region := f.region
	if region == "" {
		summary, err := inspector.Summary(ctx)
		if err != nil {
			return err
		}
		region = summary.Regions[0]
		if name, err := arn.Parse(q.Key); err == nil && name.Form.IsARN() {
			region = name.Region
		}
	}
	decision, err := inspector.Explain(ctx, region, q)
	if err != nil {
		return err
	}
	if err := a.show(decision, view.Reasons(decision)); err != nil {
		return err
	}
	if !decision.Allowed {
		return errReported
	}
	return nil
}

// explainQuery returns f.query with the policy, the point in history and the context that the flags give.
func (a *app) explainQuery(ctx context.Context, f *explainFlags) (adminapi.Question, error) {
	q := f.query
	if f.policyFile != "" {
		text, err := textfile.ReadFile(os.Open, f.policyFile, policy.MaxIAMBytes)
		if err != nil {
			return q, err
		}
		q.Policy, err = textfile.Decode(text)
		if err != nil {
			return q, fmt.Errorf("%s: %w", f.policyFile, err)
		}
		if q.Policy == "" { // which would select the key's stored policy
			return q, fmt.Errorf("%s is empty: --policy needs a key policy in JSON", f.policyFile)
		}
	}
	if f.asOf != "" {
		at, err := a.parsePoint(ctx, f.asOf)
		if err != nil {
			return q, err
		}
		q.Seq, q.AtMillis = at.Seq, at.AtMillis
	}
	q.Context = map[string]string{}
	if f.viaService != "" {
		q.Context["kms:ViaService"] = f.viaService
	}
	for _, pair := range f.context {
		name, value, ok := strings.Cut(pair, "=")
		if !ok || name == "" {
			return q, fmt.Errorf("%w: --context %.80q is not NAME=VALUE", operate.ErrUsage, pair)
		}
		q.Context[name] = value
	}
	return q, nil
}
