package cli

import (
	"fmt"
	"net"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/membership"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

func (a *app) token() *cobra.Command {
	return a.declare(traits{readOnly: true}, &cobra.Command{
		Use:   "token ADDRESS",
		Short: "Generate a reusable token for joining machines",
		Long: `Prints a reusable token that machines use to join a cluster. The cluster does not need to exist
yet. ADDRESS is the address of the machine that has the cluster's data directory. While
` + operate.TokenVariable + ` is set to the token, ` + "`meridian up`" + ` on that machine accepts join requests,
by default on port ` + strconv.Itoa(operate.DefaultPort+operate.JoinPort) + `.

Keep the token secret: anyone who has it can obtain the key ring of any Region. To revoke it,
set the variable to a new token and restart the cluster.`,
		Example: `  meridian token home.example.com
  export ` + operate.TokenVariable + `=$(meridian token home.example.com:5600)`,
		Args: exactly(1),
		RunE: func(_ *cobra.Command, args []string) error {
			host, port, err := net.SplitHostPort(args[0])
			if err != nil {
				host, port = args[0], strconv.Itoa(operate.DefaultPort+operate.JoinPort)
			}
			if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
				return fmt.Errorf("%w: invalid port %.20q: must be between 1 and 65535", operate.ErrUsage, port)
			}
			if err := membership.CheckHost(host); err != nil {
				return fmt.Errorf("%w: %w", operate.ErrUsage, err)
			}
			text := trust.NewToken(net.JoinHostPort(host, port)).String()
			return a.showLine(map[string]string{"token": text}, text+"\n")
		},
	})
}
