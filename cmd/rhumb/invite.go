package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/backup"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/invite"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/net/hostnet"
	"github.com/rhumb-lb/rhumb/internal/text/shell"
)

const invitationPort = 7948

// maxInvitation is the longest time for which an invitation can be valid.
const maxInvitation = 24 * time.Hour

// inviteFlags are the flags of rhumb invite, which rhumb init --invite shares.
type inviteFlags struct {
	listen, advertise string
	valid             time.Duration
	recovers          bool // the machines leave an earlier CA
}

func (f *inviteFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&f.listen, "listen", withPort("", invitationPort), "`address` on which to wait for the invited machines")
	flags.StringVar(&f.advertise, "advertise", "", "`HOST[:PORT]` at which the invited machines reach this one (default: as given to rhumb init, or else an address of this machine)")
	flags.DurationVar(&f.valid, "expires", 30*time.Minute, "`lifetime` of the invitations, at most 24h")
}

func newInvite() *cobra.Command {
	var f inviteFlags
	var dir string
	cmd := &cobra.Command{
		Use:   "invite [NAME...]",
		Short: "Invite machines to join a fleet, or to renew their certificates",
		Long: `Print a rhumb join command for each named region or director, or for all that
have not joined, and wait until they have. Run this where rhumb init wrote the
fleet's keys. This machine is needed only until the command ends.

An invitation works once, only for its own name and addresses, and not after
rhumb retire. Invite a machine again to renew its certificates, or to give it new
settings and API keys. The operator's certificate in keys/ is renewed too, if a new
one would last over twice as long.`,
		Example: "  rhumb invite\n  rhumb invite eu-west --advertise 192.0.2.10 --expires 5m",
		RunE:    func(cmd *cobra.Command, names []string) error { return f.run(cmd, home.FleetDir(dir), names) },
	}
	cmd.Flags().StringVar(&dir, "dir", "", fleetDirHelp)
	cmd.Flags().BoolVar(&f.recovers, "recover", false, "continue rhumb init --recover, for machines that still have the former CA")
	f.add(cmd.Flags())
	return cmd
}

func (f *inviteFlags) check() error {
	if f.valid <= 0 || f.valid > maxInvitation {
		return fmt.Errorf("--expires %v: write a time of at most 24h, such as 30m", f.valid)
	}
	if f.advertise == "" {
		return nil
	}
	if err := invite.CheckAddress(withPort(f.advertise, invitationPort)); err != nil {
		return fmt.Errorf("--advertise: %w", err)
	}
	return nil
}

func (f *inviteFlags) run(cmd *cobra.Command, dir string, names []string) error {
	if len(scaffold.Joined(filepath.Join(dir, scaffold.KeysDir))) > 0 && !f.recovers {
		copyFileRulesOf(cmd, scaffold.Dir(dir))
	}
	changes, err := backup.ReadCopy(scaffold.Dir(dir))
	if err != nil {
		return badInput{err}
	}
	return f.invite(cmd, dir, names, changes, false)
}

// invite is run with the fleet's changes to keys and routes at hand. allLost means that no member is left.
func (f *inviteFlags) invite(cmd *cobra.Command, dir string, names []string, changes []changeset.Change, allLost bool) error {
	local, _ := home.JoinedDir() // without a state directory, this machine has not joined
	inviter, err := scaffold.NewInviter(dir, local)
	if _, missing := scaffold.Load(dir); errors.Is(missing, fs.ErrNotExist) {
		err = fmt.Errorf("%s has no %s; run rhumb init --deploy join first, or give its directory with --dir; if that is lost, see docs/backup.md#losing-the-first-machine", dir, scaffold.StateFile)
	}
	if err = cmp.Or(f.check(), err); err != nil {
		return badInput{err}
	}
	machines, err := inviter.Select(names)
	if err != nil {
		return badInput{err}
	}
	renewOperatorOrWarn(cmd, filepath.Join(dir, scaffold.KeysDir))
	all := mapSlice(inviter.Spec.Machines(), scaffold.Machine.Name)
	if len(machines) == 0 {
		return show(cmd, invitations{Joined: all})
	}
	inviter.Aliases = aliasLabels(changes)
	if inviter.Rules, err = rulesOfRegions(inviter.Spec.Regions, changes); err != nil {
		return badInput{err}
	}
	inviter.SignChanges = func() (*changeset.Batch, error) { return signSeed(dir, changes) }
	noPeerHasChanges := allLost || len(all) == 1 || len(scaffold.Joined(filepath.Join(dir, scaffold.KeysDir))) == 0
	if noPeerHasChanges && len(changes) > 0 {
		if inviter.Seed, err = inviter.SignChanges(); err != nil {
			return badInput{err}
		}
	}
	l, err := hostnet.Listen(cmd.Context(), "tcp", f.listen)
	if err != nil {
		return badInput{fmt.Errorf("--listen: %w", err)}
	}
	defer func() { _ = l.Close() }()
	address, err := f.address(cmd, l.Addr().(*net.TCPAddr).AddrPort(), &inviter.Spec)
	if err != nil {
		return badInput{fmt.Errorf("--advertise: %w", err)}
	}
	out := invitations{Address: address, Expires: time.Now().Add(f.valid), valid: f.valid, recovers: f.recovers}
	server := invite.NewServer(invite.Options{
		CA: inviter.CA(), Address: address, Names: mapSlice(machines, scaffold.Machine.Name), Expires: out.Expires, Now: time.Now,
		Admit: func(name string, request []byte) ([]byte, error) { return inviter.Admit(name, request, time.Now()) },
		Report: func(name, from string, err error) {
			host, _, _ := net.SplitHostPort(from)
			switch {
			case err != nil:
				fmt.Fprintf(cmd.ErrOrStderr(), "refused %s from %s: %v\n", name, host, err)
			case f.recovers: // the machine may still find that it would lose keys
				fmt.Fprintf(cmd.ErrOrStderr(), "%s got its certificates at %s; rhumb join says there whether it has recovered\n", name, host)
			default:
				fmt.Fprintf(cmd.ErrOrStderr(), "%s joined from %s\n", name, host)
			}
		},
	})
	for i, invitation := range server.Invitations() {
		out.Machines = append(out.Machines, invited{Name: invitation.Name, Host: machines[i].Host(), Roles: machines[i].Roles(), Invitation: invitation.Text()})
	}
	if err := show(cmd, out); err != nil {
		return err
	}
	return server.Serve(cmd.Context(), l)
}

// aliasLabels returns the DNS labels of the routes among some changes.
func aliasLabels(changes []changeset.Change) (labels []string) {
	for _, c := range changes {
		var r names.Route
		if c.Kind == changeset.Route && c.ReadRecord(&r) == nil {
			labels = append(labels, cmp.Or(r.Host, r.Name.Label()))
		}
	}
	return labels
}

// address returns the HOST:PORT for the invitations, given the listener's address.
func (f *inviteFlags) address(cmd *cobra.Command, bound netip.AddrPort, spec *scaffold.Spec) (string, error) {
	if !cmd.Flags().Changed("advertise") && spec.Advertise != "" {
		f.advertise = spec.Advertise
		cmd.PrintErrf("using --advertise %s of rhumb init; give the flag again if this machine has another address\n", f.advertise)
	}
	host := f.advertise
	if host == "" {
		own := bound.Addr().Unmap()
		if own.IsUnspecified() {
			var err error
			if own, err = ownAddress(cmd.Context(), spec); err != nil {
				return "", fmt.Errorf("cannot tell how the fleet reaches this machine: %w; give its address", err)
			}
		}
		if own.IsPrivate() && !spec.Directors[0].Addresses[0].IsPrivate() {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s is a private address; if the machines cannot reach it, run rhumb invite --advertise PUBLIC-ADDRESS\n", own)
		}
		host = own.String()
	}
	address := withPort(host, bound.Port())
	return address, invite.CheckAddress(address)
}

// withPort adds a port to an address that has none.
func withPort(address string, port uint16) string {
	if _, _, err := net.SplitHostPort(address); err == nil {
		return address
	}
	return net.JoinHostPort(strings.Trim(address, "[]"), strconv.Itoa(int(port)))
}

// ownAddress returns this machine's address in the fleet, or else the one from which it would reach the first director.
func ownAddress(ctx context.Context, spec *scaffold.Spec) (netip.Addr, error) {
	hosts := mapSlice(spec.Machines(), scaffold.Machine.Host)
	for _, a := range interfaceAddresses() {
		if slices.Contains(hosts, a.String()) {
			return a, nil
		}
	}
	// Connecting a UDP socket only selects a route; nothing is sent.
	conn, err := new(net.Dialer).DialContext(ctx, "udp", netip.AddrPortFrom(spec.Directors[0].Addresses[0], 53).String())
	if err != nil {
		return netip.Addr{}, err
	}
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap(), conn.Close()
}

// interfaceAddresses returns this machine's addresses, except loopback and link-local ones.
func interfaceAddresses() (all []netip.Addr) {
	found, _ := net.InterfaceAddrs() // callers have a fallback
	for _, a := range found {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
			all = append(all, p.Addr())
		}
	}
	return all
}

// invitations is the output of rhumb invite. If nobody is left to invite, only Joined is set.
type invitations struct {
	Address  string    `json:"address,omitempty"`
	Expires  time.Time `json:"expires,omitzero"`
	Machines []invited `json:"machines,omitempty"`
	Joined   []string  `json:"joined,omitempty"`

	valid    time.Duration
	recovers bool
}

type invited struct {
	Name       string `json:"name"`
	Host       string `json:"host"`
	Roles      string `json:"roles"`
	Invitation string `json:"invitation"`
}

// String lists the command to run on each machine.
func (all invitations) String() string {
	if len(all.Machines) == 0 {
		return "Every machine has joined. To renew certificates or deliver changes, run rhumb invite " + strings.Join(all.Joined, " ")
	}
	var b strings.Builder
	flags := ""
	if all.recovers {
		flags = " --recover"
		b.WriteString("On one machine at a time, stop rhumb run, run its command, and start rhumb run again.\n\n")
	} else {
		b.WriteString("Run each command on its machine. At its first join, add --backend URL for each of a region's inference servers.\n\n")
	}
	for _, m := range all.Machines {
		fmt.Fprintf(&b, "%s, %s:\n  rhumb join %s%s\n", m.Host, m.Roles, shell.Word(m.Invitation), flags)
	}
	valid := strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(all.valid.String())
	fmt.Fprintf(&b, "\nEach works once. Waiting at %s for up to %s.", all.Address, valid)
	return b.String()
}
