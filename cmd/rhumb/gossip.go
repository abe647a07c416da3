package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/adminclient"
	"github.com/rhumb-lb/rhumb/gossip/operator"
)

func newGossip() *cobra.Command {
	group := newGroup("gossip", "See and change whom and what the fleet's gossip trusts")
	daemon := askFlags(group)
	group.AddCommand(newGossipKey(daemon), newGossipRevoke(daemon), newGossipRevoked(daemon))
	return group
}

func newGossipRevoke(daemon *adminclient.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "revoke FILE",
		Short: "Put out who has a revoked certificate, everywhere",
		Long: `Give a director the list of revoked certificates that rhumb keygen revoke made. It
tells all other members. What revoked certificates have signed is forgotten, and
their holders are no members any more.`,
		Args: cobra.ExactArgs(1),
		RunE: asking(daemon, func(cmd *cobra.Command, c *adminclient.Client, args []string) error {
			list, err := os.ReadFile(args[0])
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

// revoked is what a revocation has ended, for people.
type revoked struct{ operator.Revoked }

// String says what has become of the list.
func (r revoked) String() string {
	s := "The list is taken, and goes from member to member."
	for _, o := range r.Ends {
		s += fmt.Sprintf("\nends: %s, since %s, %s", o.String(), o.At.Time().Local().Format(moment), o.By())
	}
	return s
}

func newGossipRevoked(daemon *adminclient.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "revoked",
		Short: "Print the fleet's list of revoked certificates",
		Long: `Print the fleet's list of revoked certificates as a daemon knows it: the file that
rhumb keygen revoke adds to, for whom has lost it.`,
		Args: cobra.NoArgs,
		RunE: asking(daemon, func(cmd *cobra.Command, c *adminclient.Client, _ []string) error {
			var out operator.Revocation
			if err := c.Get(cmd.Context(), revokedPath, &out); err != nil {
				return err
			}
			if out.List == "" {
				return errors.New("no certificate of the fleet was ever revoked")
			}
			_, err := fmt.Fprint(cmd.OutOrStdout(), out.List)
			return err
		}),
	}
}

const keysPath = "/api/v1/gossip/keys"

func newGossipKey(daemon *adminclient.Options) *cobra.Command {
	list := &cobra.Command{Use: "list", Short: "List the gossip keys, and which members hold them", Args: cobra.NoArgs,
		RunE: asking(daemon, func(cmd *cobra.Command, c *adminclient.Client, _ []string) error {
			var keys gossipKeys
			if err := c.Get(cmd.Context(), keysPath, &keys); err != nil {
				return err
			}
			return show(cmd, keys)
		})}
	add := &cobra.Command{Use: "add [FILE]", Short: "Give all members a new key, to receive with", Args: cobra.MaximumNArgs(1),
		Long: `Give all members a new gossip key, to receive with. The director makes it, or takes
that of a FILE, which rhumb keygen gossip made: for members whose key files can't be
written by themselves. It is sealed for each member's certificate, so that who has
stolen the old key does not learn the new one.`,
		RunE: asking(daemon, addGossipKey)}
	return newGroup("key", "Change the key that all members share, while they run", list, add,
		changeGossipKey(daemon, "use", "Have all members send with a key that all of them hold"),
		changeGossipKey(daemon, "remove", "Have all members forget a key with which none sends"), newGossipRotate(daemon))
}

func addGossipKey(cmd *cobra.Command, c *adminclient.Client, args []string) error {
	var in operator.Change
	if len(args) > 0 {
		b, err := os.ReadFile(args[0])
		if err != nil {
			return badInput{err}
		}
		in.Key = strings.TrimSpace(string(b))
	}
	var out changedKey
	if err := c.Post(cmd.Context(), keysPath, in, &out); err != nil {
		return err
	}
	return show(cmd, out)
}

// changeGossipKey makes the command that uses or removes a key.
func changeGossipKey(daemon *adminclient.Options, what, short string) *cobra.Command {
	var force bool
	var wait time.Duration
	cmd := &cobra.Command{Use: what + " KEY", Short: short, Args: cobra.ExactArgs(1)}
	cmd.RunE = asking(daemon, func(cmd *cobra.Command, c *adminclient.Client, args []string) error {
		var out changedKey
		err := patiently(cmd.Context(), wait, func() error {
			return c.Post(cmd.Context(), keysPath+"/"+args[0]+"/"+what, operator.Change{Force: force}, &out)
		})
		if err != nil {
			return err
		}
		return show(cmd, out)
	})
	cmd.Flags().BoolVar(&force, "force", false, "do it although members are cut off by it")
	cmd.Flags().DurationVar(&wait, "wait", 10*time.Second, "`time` to wait until no member is cut off by it")
	return cmd
}

// changedKey is the key that was changed.
type changedKey struct {
	ID string `json:"id"`
}

// String names the key.
func (k changedKey) String() string { return fmt.Sprintf("key  %s", k.ID) }

func newGossipRotate(daemon *adminclient.Options) *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{Use: "rotate", Short: "Replace the key that all members share: add, use, and remove the others", Args: cobra.NoArgs,
		Long: `Replace the key that all members share: add a new one, use it once all hold it, and
remove the others once nobody sends with them. It ends before a step that would cut a
member off, and can be run again.`}
	cmd.RunE = asking(daemon, func(cmd *cobra.Command, c *adminclient.Client, _ []string) error {
		var old gossipKeys
		if err := c.Get(cmd.Context(), keysPath, &old); err != nil {
			return err
		}
		var added changedKey
		if err := c.Post(cmd.Context(), keysPath, operator.Change{}, &added); err != nil {
			return err
		}
		change := func(id, what string) error {
			return patiently(cmd.Context(), wait, func() error {
				return c.Post(cmd.Context(), keysPath+"/"+id+"/"+what, operator.Change{}, &changedKey{})
			})
		}
		if err := change(added.ID, "use"); err != nil {
			return err
		}
		for _, k := range old {
			if err := change(k.ID, "remove"); err != nil {
				return err
			}
		}
		return show(cmd, added)
	})
	cmd.Flags().DurationVar(&wait, "wait", time.Minute, "`time` to wait before each step until no member is cut off by it")
	return cmd
}

// gossipKeys are the keys that members hold.
type gossipKeys []operator.Key

// String is the table of them.
func (k gossipKeys) String() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "KEY\tSENT WITH BY\tHELD BY\tLACKED BY")
	for _, x := range k {
		fmt.Fprintf(w, "%s\t%d of %d\t%d of %d\t%s\n", x.ID, x.Sends, x.Members, x.Members-len(x.Lacks), x.Members, strings.Join(x.Lacks, ", "))
	}
	_ = w.Flush() // into memory
	lines := strings.Split(b.String(), "\n")
	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " ")
	}
	return strings.TrimSpace(strings.Join(lines, "\n"))
}
