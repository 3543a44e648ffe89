package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/region/customstore/xks"
	"github.com/meridian-kms/meridian/region/customstore/xksproxy"
)

// defaultXKSHost is under the reserved domain example.com, so it cannot name a real proxy.
const defaultXKSHost = "xks.example.com"

// xksProxy builds `meridian xks-proxy`, which runs a simulated external key store (XKS) proxy with
// fault injection.
func (a *app) xksProxy() *cobra.Command {
	host := defaultXKSHost
	listen := "127.0.0.1:0"
	var quiet bool
	cmd := a.declare(traits{handlesSignal: true, survivesClosedPipe: true}, &cobra.Command{
		Use:   "xks-proxy",
		Short: "Run a simulated external key store (XKS) proxy",
		Long: `Runs a simulated external key manager and its XKS proxy in the foreground until interrupted,
logging each request from KMS. A new proxy has a generated access key and the keys key-1, key-2
and key-3. It registers its address with the cluster, so that key stores with the endpoint
https://xks.example.com connect to it.

Use ` + "`meridian xks-proxy set`" + ` to inject faults or change keys while it runs, and --host to run
several proxies.`,
		Example: `  meridian xks-proxy
  meridian xks-proxy --listen 127.0.0.1:8443 --host other.example.com`,
		Args: exactly(0),
		RunE: with(a.client, func(ctx context.Context, c *client.Client, _ []string) error {
			level := slog.LevelInfo
			if quiet {
				level = slog.LevelWarn
			}
			log := slog.New(slog.NewTextHandler(a.err, &slog.HandlerOptions{Level: level}))
			p, err := xksproxy.Open(c.Dir.XKSProxy(host), host, log)
			if err != nil {
				return err
			}
			l, err := new(net.ListenConfig).Listen(ctx, "tcp", listen)
			if err != nil {
				return fmt.Errorf("%w; choose another address with --listen", err)
			}
			if err := p.Route(l.Addr().String()).Save(c.Dir.XKSRoutes(), host); err != nil {
				return errors.Join(err, l.Close())
			}
			a.note("proxy https://%s is listening on %s. To create a key store that uses it, run:", host, l.Addr())
			a.note("  aws kms create-custom-key-store --cli-input-json %s", shellquote.Join("file://"+p.StoreInput()))
			a.note("Ready.")
			return p.Serve(ctx, l)
		}),
	})
	cmd.PersistentFlags().StringVar(&host, "host", host, "host name in the proxy endpoint URI that key stores use")
	cmd.Flags().StringVar(&listen, "listen", listen, "address to listen on; port 0 picks a free port")
	cmd.Flags().BoolVar(&quiet, "quiet", false, "do not log each request")
	cmd.AddCommand(a.setXKSProxy(&host))
	return cmd
}

// setXKSProxy builds `xks-proxy set`, which changes a proxy's settings whether or not it is
// running.
func (a *app) setXKSProxy(host *string) *cobra.Command {
	var change xksChange
	cmd := &cobra.Command{
		Use:   "set",
		Short: "Inject faults into an XKS proxy or change its keys",
		Long: `Changes an XKS proxy's settings and shows its state. The change is active when the command
returns.

Available faults:
` + xksproxy.FaultTable(),
		Example: `  meridian xks-proxy set --fault ThrottlingException
  meridian xks-proxy set --fault none --latency 100ms
  meridian xks-proxy set --disable key-1 --add key-4`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.changeXKSProxy(cmd, *host, &change)
		},
	}
	cmd.Flags().StringVar(&change.fault, "fault", "", "fault to inject, or none to clear it")
	cmd.Flags().DurationVar(&change.delay, "latency", 0, "delay before each response; KMS times out after 250ms")
	cmd.Flags().StringVar(&change.client, "client", "",
		"require the TLS client certificate of KMS in this Region, or anyone to require no certificate")
	cmd.Flags().StringSliceVar(&change.add, "add", nil, "create keys with these IDs")
	cmd.Flags().StringSliceVar(&change.disable, "disable", nil, "disable the keys with these IDs")
	cmd.Flags().StringSliceVar(&change.enable, "enable", nil, "enable the keys with these IDs")
	cmd.Flags().StringSliceVar(&change.rotate, "rotate", nil,
		"rotate the keys with these IDs; existing ciphertexts remain decryptable")
	return cmd
}

// eachKey calls do for each of the proxy's keys in ids, and fails on an unknown ID.
func eachKey(s *xksproxy.Settings, ids []string, do func(*xksproxy.Key)) error {
	for _, id := range ids {
		k := s.Key(id)
		if k == nil {
			return fmt.Errorf("the proxy has no key %q", id)
		}
		do(k)
	}
	return nil
}

// xksProxyState is the JSON output for an XKS proxy. It omits credentials and key material.
type xksProxyState struct {
	Fault       string        `json:"fault"`
	DelayMillis int           `json:"delayMillis"`
	Client      string        `json:"client"`
	Keys        []xksKeyState `json:"keys"`
}

type xksKeyState struct {
	ID        string   `json:"id"`
	Enabled   bool     `json:"enabled"`
	Usage     []string `json:"usage"`
	Materials int      `json:"materials"`
}

// xksChange holds the flags of `xks-proxy set`.
type xksChange struct {
	fault  string
	delay  time.Duration
	client string // a Region, or "anyone"

	add, disable, enable, rotate []string // key IDs
}

// changeXKSProxy applies the flags that were set to the stored settings of the proxy for host.
func (a *app) changeXKSProxy(cmd *cobra.Command, host string, change *xksChange) error {
	c, err := a.client()
	if err != nil {
		return err
	}
	changed := cmd.Flags().Changed
	var clientAuthority, clientName string // empty if the proxy requires no client certificate
	if changed("client") && change.client != "anyone" {
		if _, err := c.Region(change.client); err != nil {
			return err
		}
		clientAuthority = c.Dir.AuthorityBundle()
		clientName = xks.KMSName(change.client)
	}
	dir := c.Dir.XKSProxy(host)
	err = xksproxy.Change(dir, func(s *xksproxy.Settings) error {
		if changed("fault") {
			s.Fault = xksproxy.Fault(change.fault)
			if change.fault == "none" {
				s.Fault = ""
			}
		}
		if changed("latency") {
			s.DelayMillis = int(change.delay.Milliseconds())
		}
		if changed("client") {
			s.ClientAuthority, s.ClientName = clientAuthority, clientName
		}
		for _, id := range change.add {
			s.Keys = append(s.Keys, xksproxy.NewKey(id))
		}
		return errors.Join(
			eachKey(s, change.disable, func(k *xksproxy.Key) { k.Disabled = true }),
			eachKey(s, change.enable, func(k *xksproxy.Key) { k.Disabled = false }),
			eachKey(s, change.rotate, (*xksproxy.Key).Rotate),
		)
	})
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("no XKS proxy exists for %s: start one with `meridian xks-proxy --host %s`",
			host, shellquote.Join(host))
	}
	if err != nil {
		return fmt.Errorf("%w: %w", operate.ErrUsage, err)
	}
	return a.showXKSProxy(dir)
}

func (a *app) showXKSProxy(dir string) error {
	s, err := xksproxy.Read(dir)
	if err != nil {
		return err
	}
	state := xksProxyState{
		Fault:       string(s.Fault),
		DelayMillis: s.DelayMillis,
		Client:      s.ClientName,
		Keys:        []xksKeyState{},
	}
	var text strings.Builder
	escape.Fprintf(&text, "fault %s, delay %d ms, client %s\n",
		cmp.Or(state.Fault, "none"), s.DelayMillis, cmp.Or(s.ClientName, "anyone"))
	for _, k := range s.Keys {
		state.Keys = append(state.Keys, xksKeyState{k.ID, !k.Disabled, k.Usage, len(k.Materials)})
		status := "enabled"
		if k.Disabled {
			status = "disabled"
		}
		escape.Fprintf(&text, "%-20s %-8s %s\n", k.ID, status, strings.Join(k.Usage, " "))
	}
	return a.show(state, text.String())
}
