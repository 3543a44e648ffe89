package main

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
	cmd := &cobra.Command{
		Use:   "explain --principal ARN --action kms:ACTION [--key KEY] | explain --policy FILE",
		Short: "Explain why a call is allowed or denied",
		Long: `Decides a call as the Region would, without making it. It names the statement or grant that decided, and those that would have
matched but for one part. Exit code 0: allowed; 1: denied.

PRINCIPAL is an ARN of a root, a user, a role, or a session of one, its unique id, or the name of a service. KEY is an id, an ARN or an alias;
without it the action is about no key. --context gives condition keys, which begin with aws: or kms:, and pairs of the encryption context.

The Region's leader decides; with --consistency eventual, any node does, from its own state. --as-of uses the key's policy and
grants as they were then. Principals and their policies always come from the current identity file.

--policy checks a key policy that is not stored yet. It names the principal for which AWS would refuse the policy, and where it stands.
With a principal, an action and a key, the policy counts in place of the key's own.`,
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
				at, err := a.parsePoint(asOf)
				if err != nil {
					return err
				}
				q.Seq, q.AtMillis = at.Seq, at.AtMillis
			}
			q.Context = map[string]string{}
			for _, pair := range context {
				name, value, ok := strings.Cut(pair, "=")
				if !ok || name == "" {
					return fmt.Errorf("%w: --context %.80q is not NAME=VALUE", cluster.ErrUsage, pair)
				}
				q.Context[name] = value
			}
			c, err := a.client()
			if err != nil {
				return err
			}
			if region == "" {
				region = c.File.Regions[0].Name
				if name, err := arn.Parse(q.Key); err == nil && name.Form.IsARN() {
					region = name.Region
				}
			}
			r, err := c.Explain(cmd.Context(), region, q)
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
	f.StringVar(&q.Principal, "principal", "", "the caller: an ARN, or the name of a service")
	f.StringVar(&q.Action, "action", "", "the action, such as kms:Decrypt")
	f.StringVar(&q.Key, "key", "", "the key: id, ARN, alias")
	f.StringArrayVar(&context, "context", nil, "NAME=VALUE of a condition key or of the encryption context; may be given several times")
	f.StringArrayVar(&q.Tokens, "grant-token", nil, "a grant token that comes with the call")
	f.StringVar(&file, "policy", "", "a file with a key policy that is checked, and counts in place of the key's")
	f.StringVar(&region, "region", "", "the Region that decides (default: that of the key's ARN, or the first)")
	f.StringVar(&q.Consistency, "consistency", "strong", "strong: uses all changes that the Region has acknowledged; eventual: uses the answering node's own state")
	f.StringVar(&asOf, "as-of", "", "as it was behind this seq of the Region's event log, or at this time (RFC 3339)")
	return cmd
}
