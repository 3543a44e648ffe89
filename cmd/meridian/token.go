package main

import (
	"fmt"
	"net"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/region/trust"
)

func (a *app) token() *cobra.Command {
	return &cobra.Command{
		Use:   "token ADDRESS",
		Short: "Make a token with which machines may join for good",
		Long: `Prints a token for machines that join a cluster, which need not exist yet. ADDRESS is where they reach the machine that has the cluster's
folder. ` + "`meridian up`" + ` takes the token there at port ` + strconv.Itoa(cluster.DefaultPort+cluster.JoinPort) + ` while the variable ` + cluster.TokenVariable + ` has it.

Keep it secret: anyone who has it can get the key ring of any Region. To end it, put another token in the variable and restart.`,
		Example: `  meridian token home.example.com
  export ` + cluster.TokenVariable + `=$(meridian token home.example.com:5600)`,
		Args: exactly(1),
		RunE: func(_ *cobra.Command, args []string) error {
			host, port, err := net.SplitHostPort(args[0])
			if err != nil {
				host, port = args[0], strconv.Itoa(cluster.DefaultPort+cluster.JoinPort)
			}
			if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
				return fmt.Errorf("%w: %.20q is no port", cluster.ErrUsage, port)
			}
			if err := cluster.CheckHost(host); err != nil {
				return fmt.Errorf("%w: %w", cluster.ErrUsage, err)
			}
			text := trust.NewToken(net.JoinHostPort(host, port)).String()
			return a.showLine(map[string]string{"token": text}, text+"\n")
		},
	}
}
