package main

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/fleet/fleetstage"
)

func newKeygen() *cobra.Command {
	return newGroup("keygen", "Generate fleet certificates, gossip keys, DNSSEC keys and API keys",
		keygenFleet(), keygenMember(fleet.RoleRegion), keygenMember(fleet.RoleDirector), keygenMember(fleet.RoleOperator),
		keygenCredential(), keygenRevoke(), keygenGossip(), keygenPepper(), keygenKey(), keygenDNSSEC(), keygenCluster())
}

// memberRequest builds a certificate request from the flags.
func memberRequest(role fleet.Role, name string, endpoints []string, slots int) (fleet.Request, error) {
	if role == fleet.RoleRegion && len(endpoints) == 0 {
		return fleet.Request{}, errors.New("a region certificate must allow at least one endpoint; add --endpoint https://HOST")
	}
	grant, err := parseGrant(endpoints, slots)
	return fleet.Request{Role: role, Name: name, Grant: grant}, err
}

// keyFiles describes a generated certificate and key.
type keyFiles struct {
	Cert    string    `json:"cert_file"`
	Key     string    `json:"key_file"`
	Expires time.Time `json:"expires"`
	Note    string    `json:"note"`
}

// String lists the files, the expiry date and the next step.
func (k keyFiles) String() string {
	return fmt.Sprintf("certificate  %s\nkey          %s\nexpires      %s\n%s", k.Cert, k.Key, k.Expires.Format(time.DateOnly), k.Note)
}

// save writes NAME.pem and NAME.key to dir.
func (k *keyFiles) save(cmd *cobra.Command, p fleet.PEMs, dir, name string) error {
	k.Cert, k.Key = filepath.Join(dir, name+".pem"), filepath.Join(dir, name+".key")
	if err := makeKeyDir(dir); err != nil {
		return err
	}
	if err := fleet.Save(p, k.Cert, k.Key); err != nil {
		return badInput{err}
	}
	keepFromGit(cmd, k.Key)
	return nil
}

// keepFromGit makes Git ignore a secret that a command has written; see [home.KeepFromGit].
func keepFromGit(cmd *cobra.Command, secret string) {
	if err := home.KeepFromGit(secret); err != nil {
		cmd.PrintErrf("warning: %v\n", err)
	}
}

// makeKeyDir creates an output directory if it does not exist. Only its owner can enter it, because
// it will hold private keys.
func makeKeyDir(dir string) error {
	if err := os.MkdirAll(filepath.Clean(dir), 0o700); err != nil {
		return badInput{fmt.Errorf("--out: %w", err)}
	}
	return nil
}

func keygenFleet() *cobra.Command {
	var name, dir string
	var life time.Duration
	cmd := &cobra.Command{
		Use:   "fleet",
		Short: "Generate the fleet's CA certificate and key",
		Long: `Generate fleet.pem, the CA certificate that every member trusts (fleet.ca_file),
and fleet.key, which signs member certificates. Keep the key offline: anyone who
has it can impersonate any region. The file fleet.stage records that the fleet
has not run yet.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := checkLifetime("--expires", life); err != nil {
				return badInput{err}
			}
			authority, err := fleet.NewAuthority(name, time.Now(), life)
			if err != nil {
				return badInput{err}
			}
			k := keyFiles{Expires: authority.NotAfter(), Note: "Give the certificate to all members; keep the key offline."}
			if err := k.save(cmd, authority, dir, "fleet"); err != nil {
				return err
			}
			if err := atomicfile.Write(fleetstage.Beside(k.Cert), fleetstage.New.Text()); err != nil {
				return err
			}
			return show(cmd, k)
		},
	}
	cmd.Flags().StringVar(&name, "name", "rhumb", "display `name` of the fleet")
	cmd.Flags().StringVar(&dir, "out", ".", "output `directory`")
	cmd.Flags().DurationVar(&life, "expires", scaffold.CALifetime, "`lifetime` of the CA, which none of its certificates outlasts")
	cmd.Flag("expires").DefValue = fmt.Sprintf("%dd", scaffold.CALifetime/day)
	return cmd
}

// usageNote returns the instructions printed with a new certificate.
func usageNote(role fleet.Role) string {
	if role == fleet.RoleOperator {
		return "Give both files, and fleet.pem, to the person or program that will change keys and routes or drain regions. No daemon needs them."
	}
	return fmt.Sprintf("Set fleet.cert_file and fleet.key_file to these files in the %s's configuration.", role)
}

// keygenMember returns the command that issues a region, director or operator certificate.
func keygenMember(role fleet.Role) *cobra.Command {
	var (
		ca                     caFlags
		dir                    string
		endpoints, geographies []string
		slots                  int
		life                   time.Duration
	)
	cmd := &cobra.Command{
		Use:   string(role) + " NAME",
		Short: fmt.Sprintf("Generate a key and a fleet-signed certificate for one %s", role),
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			request, err := memberRequest(role, args[0], endpoints, slots)
			if err != nil {
				return badInput{err}
			}
			request.Grant.Geographies = geographies
			authority, err := ca.load(cmd)
			if err != nil {
				return badInput{fmt.Errorf("%w (create the CA with rhumb keygen fleet)", err)}
			}
			if request.Lifetime, err = chooseLifetime(cmd, life, ca.cert); err != nil {
				return badInput{err}
			}
			id, err := authority.Issue(request, time.Now())
			if err != nil {
				return badInput{err}
			}
			k := keyFiles{Expires: id.Cert.NotAfter, Note: usageNote(role)}
			if err := k.save(cmd, id, dir, args[0]); err != nil {
				return err
			}
			return show(cmd, k)
		},
	}
	ca.add(cmd.Flags())
	cmd.Flags().StringVar(&dir, "out", ".", "output `directory`")
	addLifetime(cmd.Flags(), &life)
	if role == fleet.RoleRegion {
		cmd.Long = `Generate a key and a fleet-signed certificate for one region. The certificate
limits the addresses that directors serve for the region:

  --endpoint https://HOST=192.0.2.1,2001:db8::1    these addresses
  --endpoint https://HOST=192.0.2.0/24             any address in the block
  --endpoint https://HOST                          whatever HOST resolves to`
		cmd.Flags().StringArrayVar(&endpoints, "endpoint", nil, "an endpoint that the region may publish, `URL[=ADDRESS|CIDR,...]`; can be repeated")
		cmd.Flags().StringArrayVar(&geographies, "geography", nil, "a `label`, such as eu, to which keys and names can be bound; can be repeated")
		cmd.Flags().IntVar(&slots, "max-slots", 0, "maximum `slots` that the region may report per model; 0 for no limit")
	}
	return cmd
}

// parseGrant parses the endpoints and capacity that a region's certificate will allow.
func parseGrant(endpoints []string, slots int) (fleet.Grant, error) {
	g := fleet.Grant{MaxSlots: slots}
	nameOnly := ""
	for _, s := range endpoints {
		url, list, listed := strings.Cut(s, "=")
		addrs, blocks, err := parseAddresses(list)
		if err == nil && listed && len(addrs)+len(blocks) == 0 {
			err = errors.New("no address after the =; omit the = to allow every address of the host name")
		}
		if err != nil {
			return g, fmt.Errorf("--endpoint %s: %w", s, err)
		}
		e, err := core.ParseEndpoint(url, addrs...)
		if err != nil {
			return g, fmt.Errorf("--endpoint %s: %w", s, err)
		}
		if len(e.Addrs)+len(blocks) == 0 {
			nameOnly = s
		}
		g.Endpoints, g.Prefixes = append(g.Endpoints, e), append(g.Prefixes, blocks...)
	}
	if nameOnly != "" && len(g.Prefixes) > 0 {
		return g, fmt.Errorf("--endpoint %s: address blocks apply to all endpoints of a certificate, so give this endpoint a block too, or use no blocks", nameOnly)
	}
	return g, nil
}

// parseAddresses parses a comma-separated list of IP addresses and CIDR blocks.
func parseAddresses(list string) (addrs []netip.Addr, blocks []netip.Prefix, err error) {
	for text := range strings.SplitSeq(list, ",") {
		if text = strings.TrimSpace(text); text == "" {
			continue
		}
		if a, err := netip.ParseAddr(text); err == nil {
			addrs = append(addrs, a)
			continue
		}
		p, err := netip.ParsePrefix(text)
		switch {
		case err != nil || p.Addr().Is4In6():
			return nil, nil, fmt.Errorf("address %q: want addresses or blocks, like https://host=192.0.2.1,2001:db8::/48", text)
		case p != p.Masked():
			return nil, nil, fmt.Errorf("address block %s has host bits set; write %s", p, p.Masked())
		}
		blocks = append(blocks, p)
	}
	return addrs, blocks, nil
}

func keygenGossip() *cobra.Command {
	return keygenSecret("gossip.key", ring.Size, func(file string) fmt.Stringer { return gossipKey{file} }, &cobra.Command{
		Use:   "gossip",
		Short: "Generate the shared gossip encryption key",
		Long: `Generate the gossip encryption key that all members share (gossip.key_file): 32
random bytes as one line of base64.`,
	})
}

// keygenSecret makes cmd write a secret of size bytes, by default to file, and print its description.
func keygenSecret(file string, size int, describe func(file string) fmt.Stringer, cmd *cobra.Command) *cobra.Command {
	cmd.Flags().StringVar(&file, "out", file, "`file` to write")
	cmd.Args = cobra.NoArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := saveSecret(file, size); err != nil {
			return err
		}
		keepFromGit(cmd, file)
		return show(cmd, describe(file))
	}
	return cmd
}

// gossipKey is the output of rhumb keygen gossip.
type gossipKey struct {
	File string `json:"key_file"`
}

// String describes the result and the next step.
func (k gossipKey) String() string {
	return fmt.Sprintf("key  %s\nGive the same file to all members.", k.File)
}

func keygenPepper() *cobra.Command {
	return keygenSecret("pepper", keyring.HashSize, func(file string) fmt.Stringer { return pepper{file} }, &cobra.Command{
		Use:   "pepper",
		Short: "Generate the secret used to hash API keys",
		Long: `Generate the secret used to hash API keys (agent.auth.pepper_file): 32 random
bytes as one line of base64. Changing the pepper invalidates every key.`,
	})
}

// pepper is the output of rhumb keygen pepper.
type pepper struct {
	File string `json:"pepper_file"`
}

// String describes the result and the next step.
func (p pepper) String() string {
	return "pepper  " + p.File + "\nCopy it only to the gateways that accept the keys. Create keys with rhumb keygen key."
}

func keygenDNSSEC() *cobra.Command {
	var dir, algorithm string
	var zoneOnly bool
	names := strings.Join(slices.Sorted(maps.Keys(dnssec.Algorithms)), " or ")
	cmd := &cobra.Command{
		Use:   "dnssec ZONE",
		Short: "Generate a DNSSEC signing key",
		Long: `Generate a DNSSEC key pair in BIND's dnssec-keygen format and print the DS
record for the parent zone. Copy both files to zone.dnssec.key_dir on every
director.

To roll a key, generate its successor. It starts signing two hours later, once
every resolver can have learned it (docs/dns.md).`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			number, ok := dnssec.Algorithms[strings.ToLower(algorithm)]
			if !ok {
				return badInput{fmt.Errorf("--algorithm %s: want %s", algorithm, names)}
			}
			now := time.Now().UTC().Truncate(time.Second)
			k, err := dnssec.Generate(args[0], number, !zoneOnly, dnssec.Times{Created: now, Publish: now, Activate: now})
			if err != nil {
				return badInput{err}
			}
			made := zoneKey{File: filepath.Join(dir, k.Name())}
			if !zoneOnly {
				made.DS = k.DS().String()
			}
			if err := makeKeyDir(dir); err != nil {
				return err
			}
			public, private := k.Texts()
			if err := fleet.WriteNew(made.File+".private", private); err != nil {
				return badInput{err}
			}
			if err := fleet.WriteNew(made.File+".key", public); err != nil {
				return badInput{errors.Join(err, os.Remove(made.File+".private"))}
			}
			keepFromGit(cmd, made.File+".private")
			return show(cmd, made)
		},
	}
	cmd.Flags().StringVar(&dir, "out", ".", "output `directory`")
	cmd.Flags().StringVar(&algorithm, "algorithm", "ecdsap256sha256", "`name` of the algorithm: "+names)
	cmd.Flags().BoolVar(&zoneOnly, "zsk", false, "generate a zone-signing key, for use with a separate key-signing key")
	return cmd
}

// zoneKey is the output of rhumb keygen dnssec.
type zoneKey struct {
	File string `json:"file"`
	DS   string `json:"ds,omitempty"`
}

// String describes the result and the next step.
func (k zoneKey) String() string {
	text := fmt.Sprintf("key  %s.key and .private\nCopy both files to zone.dnssec.key_dir of every director within an hour.", k.File)
	if k.DS != "" {
		text += "\nOnce all directors sign (rhumb check delegation), add this record to the parent zone:\n" + strings.ReplaceAll(k.DS, "\t", " ")
	}
	return text
}

// saveSecret writes random bytes to a new file, as one line of base64.
func saveSecret(file string, size int) error {
	secret := make([]byte, size)
	_, _ = rand.Read(secret) // never fails
	err := os.MkdirAll(filepath.Dir(file), 0o700)
	if err == nil {
		err = fleet.WriteNew(file, []byte(base64.StdEncoding.EncodeToString(secret)+"\n"))
	}
	if err != nil {
		return badInput{err}
	}
	return nil
}
