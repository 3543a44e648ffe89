package cli

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/keyengine/textfile"
	"github.com/meridian-kms/meridian/region/control"
)

func (a *app) explain() *cobra.Command {
	var q control.Question
	var region, asOf, file string
	var context []string
	var via string
	cmd := &cobra.Command{
		Use:   "explain --principal ARN --action kms:ACTION [--key KEY] | explain --policy FILE",
		Short: "Explain why a request would be allowed or denied",
		Long: `Evaluates authorization for a request without executing it. Shows the policy statement or grant
that determined the result, and those that almost matched.

--principal is the ARN of an account root, user, role or role session, a unique ID, or a service
name. --key is a key ID, alias or ARN; omit it for actions that take no key. --context sets
condition keys (names starting with aws: or kms:) and encryption context entries.

The Region's leader evaluates the request, or any node with --consistency eventual. --as-of uses
the key's policy and grants from an earlier point. Principals and their policies always come
from the current identity file.

--policy validates a key policy file and locates any principal for which AWS would reject it.
Combined with a principal, an action and a key, the file is used instead of the key's policy.

Exit codes: 0 allowed; 1 denied, or the --policy file is invalid.`,
		Example: `  meridian explain --principal arn:aws:iam::111122223333:user/alice --action kms:Decrypt --key alias/app --context app=x
  meridian explain --principal arn:aws:iam::111122223333:role/r --action kms:CreateKey --region eu-west-1 -o json
  meridian explain --principal arn:aws:iam::111122223333:root --action kms:Encrypt --key 1234abcd-12ab-34cd-56ef-1234567890ab --as-of 42
  meridian explain --policy policy.json`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if (q.Principal == "" || q.Action == "") && (file == "" || q.Principal+q.Action != "") {
				return missingArgs(cmd)
			}
			if file != "" {
				text, err := textfile.ReadFile(os.Open, file, policy.MaxIAMBytes)
				if err != nil {
					return err
				}
				if q.Policy, err = textfile.Decode(text); err != nil {
					return fmt.Errorf("%s: %w", file, err)
				}
			}
			if asOf != "" {
				at, err := a.parsePoint(cmd.Context(), asOf)
				if err != nil {
					return err
				}
				q.Seq, q.AtMillis = at.Seq, at.AtMillis
			}
			q.Context = map[string]string{}
			if via != "" {
				q.Context["kms:ViaService"] = via
			}
			for _, pair := range context {
				name, value, ok := strings.Cut(pair, "=")
				if !ok || name == "" {
					return fmt.Errorf("%w: --context %.80q is not NAME=VALUE", cluster.ErrUsage, pair)
				}
				q.Context[name] = value
			}
			in, err := a.inspector(cmd.Context())
			if err != nil {
				return err
			}
			if region == "" {
				s, err := in.Summary(cmd.Context())
				if err != nil {
					return err
				}
				region = s.Regions[0]
				if name, err := arn.Parse(q.Key); err == nil && name.Form.IsARN() {
					region = name.Region
				}
			}
			r, err := in.Explain(cmd.Context(), region, q)
			if err != nil {
				return err
			}
			err = a.show(r, view.Reasons(r))
			if err == nil && !r.Allowed {
				return errReported
			}
			return err
		},
	}
	f := cmd.Flags()
	f.StringVar(&q.Principal, "principal", "", "caller to evaluate: an ARN, a unique ID or a service name")
	f.StringVar(&q.Action, "action", "", "action to evaluate, such as kms:Decrypt")
	f.StringVar(&q.Key, "key", "", "key ID, alias or ARN")
	f.StringVar(&via, "via-service", "", "evaluate the request as made for the principal by this service, such as s3")
	f.StringArrayVar(&context, "context", nil, "condition key or encryption context entry, as NAME=VALUE (repeatable)")
	f.StringArrayVar(&q.Tokens, "grant-token", nil, "grant token to include in the request (repeatable)")
	f.StringVar(&file, "policy", "", "key policy file to validate and to use instead of the key's stored policy")
	f.StringVar(&region, "region", "", "Region that evaluates the request (default: the Region in the key's ARN, or the first Region)")
	f.StringVar(&q.Consistency, "consistency", "strong", "strong reflects all acknowledged writes; eventual uses any node's local state")
	f.StringVar(&asOf, "as-of", "", "evaluate as of a log sequence number or a time (RFC 3339)")
	return cmd
}
