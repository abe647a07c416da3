package main

import (
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/simulations/liverun/wan"
	"github.com/rhumb-lb/rhumb/simulations/liverun/wan/link"
)

func newWAN() *cobra.Command {
	var c wan.Client
	group := newGroup("wan", "Emulate a wide-area network on this machine (Linux, root)",
		wanUp(&c), wanList(&c), wanAction(&c, &wan.Order{}, "cut SITE [SITE]", "Cut the links between two sites, or isolate one site", cobra.RangeArgs(1, 2)),
		wanShape(&c), wanAction(&c, &wan.Order{}, "heal [SITE [SITE]]", "Restore links to their initial settings", cobra.MaximumNArgs(2)), wanExec(&c))
	group.PersistentFlags().StringVar(&c.Socket, "socket", wan.DefaultSocket, "`path` of the control socket")
	return group
}

func wanUp(c *wan.Client) *cobra.Command {
	var level string
	cmd := &cobra.Command{
		Use: "up FILE", Short: "Run the network described in a file until interrupted", Args: cobra.ExactArgs(1),
		Example: "  rhumb wan up wan.yaml &\n  rhumb wan exec us-east -- ping -c 3 198.18.2.1",
		RunE: func(cmd *cobra.Command, args []string) error {
			o, err := loadWANFile(args[0])
			if err != nil {
				return badInput{err}
			}
			if o.Logger, err = demoLog(cmd.ErrOrStderr(), level); err != nil {
				return badInput{err}
			}
			return wan.Up(cmd.Context(), o, c.Socket, func(s wan.State) error { return show(cmd, s) })
		},
	}
	cmd.Flags().StringVar(&level, "log", "", "log changes at this `level` or above: debug, info, warn or error")
	return cmd
}

// loadWANFile loads and validates a network description.
func loadWANFile(path string) (wan.Options, error) {
	const maxSize = 1 << 20 // the same as for drills
	text, err := userfile.Read(path, maxSize)
	if err != nil {
		return wan.Options{}, err
	}
	var f wan.File
	doc := strict.Read(path, text, &f)
	if doc.Err() != nil { // further checks would only report follow-on errors
		return wan.Options{}, doc.Err()
	}
	o := f.Options(filepath.Dir(path), func(key, what, remedy string) { doc.Fail(doc.Line(key), key, what, remedy) })
	return o, doc.Err()
}

// wanUsageError converts a rejected request into a usage error.
func wanUsageError(err error) error {
	if errors.Is(err, wan.ErrRefused) {
		return badInput{fmt.Errorf("rhumb wan: %w", err)}
	}
	return err
}

func wanList(c *wan.Client) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the sites and the links' settings and counters", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := c.State(cmd.Context())
			if err != nil {
				return err
			}
			return show(cmd, s)
		},
	}
}

// wanAction returns a command that applies the action that it is named for to the links of the given sites.
func wanAction(c *wan.Client, o *wan.Order, use, short string, args cobra.PositionalArgs) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short, Args: args,
		RunE: func(cmd *cobra.Command, args []string) error {
			sites := [2]string{} // an empty name matches all sites
			copy(sites[:], args)
			o.Do = cmd.Name()
			o.From, o.To = sites[0], sites[1]
			done, err := c.Do(cmd.Context(), *o)
			if err != nil {
				return wanUsageError(err)
			}
			return show(cmd, done)
		},
	}
	cmd.Flags().BoolVar(&o.OneWay, "one-way", false, "affect only traffic from the first site to the second")
	return cmd
}

func wanExec(c *wan.Client) *cobra.Command {
	var resolver string
	cmd := &cobra.Command{
		Use: "exec SITE -- COMMAND [ARG...]", Short: "Run a command in a site", Args: cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			addr, err := netip.ParseAddr(resolver)
			if args[1] == "--" {
				args = append(args[:1:1], args[2:]...)
			}
			if err != nil && resolver != "" || len(args) < 2 {
				return badInput{errors.New("want rhumb wan exec [--resolver ADDRESS] SITE -- COMMAND")}
			}
			site, err := c.Site(cmd.Context(), args[0])
			if err != nil {
				return wanUsageError(err)
			}
			return wan.Enter(site, addr, args[1:])
		},
	}
	cmd.Flags().SetInterspersed(false) // flags after SITE belong to COMMAND
	cmd.Flags().StringVar(&resolver, "resolver", "", "`address` of the DNS resolver for the command")
	return cmd
}

func wanShape(c *wan.Client) *cobra.Command {
	o := &wan.Order{}
	cmd := wanAction(c, o, "shape [SITE [SITE]]", "Change the given properties of one link, one site's links or all links", cobra.MaximumNArgs(2))
	var s link.Shape
	f := cmd.Flags()
	f.DurationVar(&s.Delay, "delay", 0, "one-way `delay`")
	f.DurationVar(&s.Jitter, "jitter", 0, "upper bound of the random extra `delay` per packet")
	f.TextVar(&s.Loss, "loss", s.Loss, "`share` of packets to drop, such as 0.5%")
	f.TextVar(&s.Duplicate, "duplicate", s.Duplicate, "`share` of packets to duplicate")
	f.TextVar(&s.Reorder, "reorder", s.Reorder, "`share` of packets to reorder")
	f.TextVar(&s.Rate, "rate", s.Rate, "`bandwidth` limit, such as 100Mbit; 0bit for none")
	f.DurationVar(&s.Queue, "queue", 0, "maximum queueing `delay`")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		o.Change = link.Change{
			Delay: ifChanged(cmd, "delay", &s.Delay), Jitter: ifChanged(cmd, "jitter", &s.Jitter), Queue: ifChanged(cmd, "queue", &s.Queue), Rate: ifChanged(cmd, "rate", &s.Rate),
			Loss: ifChanged(cmd, "loss", &s.Loss), Duplicate: ifChanged(cmd, "duplicate", &s.Duplicate), Reorder: ifChanged(cmd, "reorder", &s.Reorder),
		}
		if o.Change == (link.Change{}) {
			return badInput{errors.New("rhumb wan shape: specify a property to change, such as --delay 40ms")}
		}
		return nil
	}
	return cmd
}

// ifChanged returns v if the named flag was set, and nil otherwise.
func ifChanged[T any](cmd *cobra.Command, name string, v *T) *T {
	if cmd.Flags().Changed(name) {
		return v
	}
	return nil
}
