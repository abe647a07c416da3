package main

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/gossip/operator"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

func newGossip() *cobra.Command {
	group := newGroup("gossip", "Manage gossip keys and certificate revocation")
	daemon := addAdminFlags(group)
	group.AddCommand(newGossipKey(daemon), newGossipRevoke(daemon), newGossipRevoked(daemon))
	return group
}

func newGossipRevoke(daemon *adminclient.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "revoke FILE",
		Short: "Distribute a revocation list and evict the revoked members",
		Long: `Send a revocation list from rhumb keygen revoke to a director, which gossips it
to all members. They evict the holders of revoked certificates and discard the
records those certificates signed.`,
		Args: cobra.ExactArgs(1),
		RunE: withClient(daemon, func(cmd *cobra.Command, c *adminclient.Client, args []string) error {
			list, err := userfile.ReadPEM(args[0])
			if err != nil {
				return badInput{err}
			}
			var out revoked
			if err := c.Post(cmd.Context(), revokedPath, operator.Revocation{List: string(list)}, &out); err != nil {
				return err
			}
			return show(cmd, out)
		}),
	}
}

const revokedPath = "/api/v1/revoked"

// revoked is the output of rhumb gossip revoke.
type revoked struct{ operator.Revoked }

// String confirms the revocation and lists the overrides that it removed.
func (r revoked) String() string {
	s := "Revocation list accepted; it is being distributed to all members."
	for _, o := range r.Ends {
		s += fmt.Sprintf("\nends: %s, since %s, %s", o.String(), o.At.Time().Local().Format(timeLayout), o.By())
	}
	return s
}

func newGossipRevoked(daemon *adminclient.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "revoked",
		Short: "Print the fleet's list of revoked certificates",
		Long: `Print the daemon's copy of the revocation list. Use it to restore the file that
rhumb keygen revoke extends.`,
		Args: cobra.NoArgs,
		RunE: withClient(daemon, func(cmd *cobra.Command, c *adminclient.Client, _ []string) error {
			var out operator.Revocation
			if err := c.Get(cmd.Context(), revokedPath, &out); err != nil {
				return err
			}
			if out.List == "" {
				return errors.New("the fleet has no revocation list")
			}
			_, err := fmt.Fprint(cmd.OutOrStdout(), out.List)
			return err
		}),
	}
}

const keysPath = "/api/v1/gossip/keys"

func newGossipKey(daemon *adminclient.Options) *cobra.Command {
	list := &cobra.Command{Use: "list", Short: "List the gossip keys, and which members hold them", Args: cobra.NoArgs,
		RunE: showFrom[gossipKeys](daemon, keysPath)}
	add := &cobra.Command{Use: "add [FILE]", Short: "Install a new gossip key on all members, for decryption only", Args: cobra.MaximumNArgs(1),
		Long: `Install a new gossip key on all members, for decryption only. The director
generates the key unless FILE (from rhumb keygen gossip) is given; use FILE when
members cannot write their own key files. The key is encrypted to each member's
certificate, so a stolen old key does not reveal it.`,
		RunE: withClient(daemon, addGossipKey)}
	return newGroup("key", "Manage the shared gossip key of a running fleet", list, add,
		changeGossipKey(daemon, "use", "Make an installed key the encryption key on all members"),
		changeGossipKey(daemon, "remove", "Remove an unused key from all members"), newGossipRotate(daemon))
}

func addGossipKey(cmd *cobra.Command, c *adminclient.Client, args []string) error {
	var in operator.Change
	if len(args) > 0 {
		key, err := userfile.ReadLine(args[0])
		if err != nil {
			return badInput{err}
		}
		in.Key = key
	}
	var out changedKey
	if err := c.Post(cmd.Context(), keysPath, in, &out); err != nil {
		return err
	}
	return show(cmd, out)
}

// changeGossipKey returns the "use" or "remove" subcommand.
func changeGossipKey(daemon *adminclient.Options, what, short string) *cobra.Command {
	var force bool
	var wait time.Duration
	cmd := &cobra.Command{Use: what + " KEY", Short: short, Args: cobra.ExactArgs(1)}
	cmd.RunE = withClient(daemon, func(cmd *cobra.Command, c *adminclient.Client, args []string) error {
		var out changedKey
		err := adminclient.RetryConflicts(cmd.Context(), wait, func() error {
			return c.Post(cmd.Context(), keysPath+"/"+args[0]+"/"+what, operator.Change{Force: force}, &out)
		})
		if err != nil {
			return err
		}
		return show(cmd, out)
	})
	cmd.Flags().BoolVar(&force, "force", false, "proceed even if members would be cut off")
	cmd.Flags().DurationVar(&wait, "wait", 10*time.Second, "maximum `time` to wait until the change is safe for all members")
	return cmd
}

// changedKey is the output of the commands that add, use or remove a gossip key.
type changedKey struct {
	ID string `json:"id"`
}

// String returns the key's ID with a label.
func (k changedKey) String() string { return fmt.Sprintf("key  %s", k.ID) }

// gossipKeys is the output of rhumb gossip key list.
type gossipKeys []operator.Key

// String formats the keys as a table.
func (k gossipKeys) String() string {
	return textTable("KEY\tPRIMARY ON\tINSTALLED ON\tMISSING ON", k, func(x operator.Key) []any {
		return []any{x.ID, fmt.Sprintf("%d of %d", x.Sends, x.Members), fmt.Sprintf("%d of %d", x.Members-len(x.Lacks), x.Members), strings.Join(x.Lacks, ", ")}
	})
}
