package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/operator"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

const certificatesPath = "/api/v1/certificates"

type renewFlags struct {
	dir, caKey, apply string
	life, wait        time.Duration

	// A renewal of all members skips these.
	revoked []string
	keyless []string // members whose key is kept elsewhere
}

func newRenew() *cobra.Command {
	var f renewFlags
	cmd := &cobra.Command{
		Use:   "renew [NAME...]",
		Short: "Renew the fleet's member certificates",
		Long: `Replace NAME.pem and NAME.key of every region, director and operator in --dir, or
of the named ones, with a new key and certificate that allow the same endpoints.
Expired certificates are renewed too; those on the list revoked.pem are not. The
old certificates stay valid, and are kept in the subdirectory "replaced" in case
you need to revoke one. Without rhumb init, --dir or the working directory must
hold fleet.pem and the members' files.

Daemons load the new files without a restart. --apply runs your command that
delivers them, and --wait then checks with a director that every member has
switched. Without names, the command exits with 1 if it leaves out a member, such
as a joined machine, which rhumb invite renews.`,
		Example: "  rhumb renew --apply ./update-secrets --wait 5m",
	}
	daemon := addAdminFlags(cmd)
	cmd.RunE = withClient(daemon, f.run)
	cmd.Flags().StringVar(&f.dir, "dir", "", fleetDirHelp)
	cmd.Flags().StringVar(&f.caKey, "fleet-key", "", "the fleet's key `file` (default: fleet.key beside fleet.pem)")
	addLifetime(cmd.Flags(), &f.life)
	cmd.Flags().StringVar(&f.apply, "apply", "", "shell `command` that copies the new files to the members")
	cmd.Flags().DurationVar(&f.wait, "wait", 0, "maximum `time` to wait until every member uses its new certificate; 0 does not check")
	return cmd
}

// renewal is one renewed certificate in the output of rhumb renew.
type renewal struct {
	Role    fleet.Role `json:"role"`
	Name    string     `json:"name"`
	Cert    string     `json:"cert_file"`
	Key     string     `json:"key_file"`
	Expires time.Time  `json:"expires"`

	identity *fleet.Identity
	previous *fleet.Cert
	oldPEM   []byte
}

// renewals is the output of rhumb renew.
type renewals []renewal

// String formats a table with one row per certificate.
func (all renewals) String() string {
	return textTable("ROLE\tNAME\tEXPIRES\tFILES", all, func(r renewal) []any {
		return []any{r.Role, r.Name, r.Expires.Format(time.DateOnly), r.Cert + ", " + r.Key}
	})
}

func (f *renewFlags) run(cmd *cobra.Command, c *adminclient.Client, names []string) (err error) {
	f.dir = home.CertificatesDir(f.dir, home.FleetDir(f.dir))
	if f.life, err = chooseLifetime(cmd, f.life, scaffold.Keys(f.dir).FleetCert()); err != nil {
		return badInput{err}
	}
	all, err := f.issue(cmd, names, time.Now())
	if err != nil {
		return badInput{err}
	}
	var live []operator.Certificate
	lagging := func() ([]string, error) {
		live = nil
		err := c.Get(cmd.Context(), certificatesPath, &live)
		return all.lagging(live), err
	}
	if f.wait > 0 { // report a wrong --admin before any file has changed
		if _, err := lagging(); err != nil {
			return err
		}
	}
	for i := range all {
		if err := all[i].save(); err != nil {
			return fmt.Errorf("%w; run the command again", err)
		}
	}
	if err := show(cmd, all); err != nil {
		return err
	}
	if err := runApply(cmd, f.apply); err != nil {
		return fmt.Errorf("%w; the new files are in %s but may not have been delivered", err, f.dir)
	}
	if f.wait > 0 {
		err = awaitMembers(cmd, f.wait, "loaded their new certificate", lagging)
	}
	if len(names) == 0 {
		err = errors.Join(err, f.checkNoneMissed(all, live))
	}
	return err
}

// issue returns a new certificate for each of the named members, or for all in the directory. It writes
// nothing, so that a bad file or name leaves the directory unchanged.
func (f *renewFlags) issue(cmd *cobra.Command, names []string, now time.Time) (renewals, error) {
	authority, roots, err := f.loadCA()
	if err != nil {
		return nil, err
	}
	named := len(names) > 0
	if !named {
		if names, err = f.findMembers(roots); err != nil {
			return nil, err
		}
	}
	var all renewals
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if slices.Contains(scaffold.Joined(f.dir), name) && home.IsAbsent(filepath.Join(f.dir, name+".pem")) {
			return nil, fmt.Errorf("%s holds its own key; renew it with rhumb invite %[1]s", name)
		}
		r := renewal{Cert: filepath.Join(f.dir, name+".pem"), Key: filepath.Join(f.dir, name+".key")}
		if r.oldPEM, err = userfile.ReadPEM(r.Cert); err != nil {
			return nil, err
		}
		r.identity, r.previous, err = authority.Renew(r.oldPEM, roots, orUntilCAExpires(f.life), now)
		if errors.Is(err, fleet.ErrRefused) && !named { // a revoked member, or a TLS certificate in the same directory
			fmt.Fprintf(cmd.ErrOrStderr(), "skipping %s: %v\n", r.Cert, err)
			if _, err := readIssued(r.Cert, authority); err == nil {
				f.revoked = append(f.revoked, name)
			}
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", r.Cert, err)
		}
		r.Role, r.Name, r.Expires = r.previous.Role, r.previous.Name, r.identity.Cert.NotAfter
		all = append(all, r)
	}
	if len(all) == 0 && len(scaffold.Joined(f.dir)) == 0 {
		return nil, fmt.Errorf("--dir %s has no pair of files NAME.pem and NAME.key that belongs to a member of this fleet", f.dir)
	}
	if authority.NotAfter().Before(now.Add(cmp.Or(f.life, 365*day))) {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: the certificates expire with the fleet's CA on %s; see docs/certificates.md to replace it\n", authority.NotAfter().Format(time.DateOnly))
	}
	return all, nil
}

// loadCA reads the fleet's CA and, if the directory has one, its revocation list.
func (f *renewFlags) loadCA() (*fleet.Authority, *fleet.Roots, error) {
	keys := scaffold.Keys(f.dir)
	caFile := keys.FleetCert()
	authority, err := fleet.LoadAuthority(caFile, cmp.Or(f.caKey, keys.FleetKey()))
	if err != nil {
		return nil, nil, fmt.Errorf("%w; set --dir, and --fleet-key if the key is kept elsewhere", err)
	}
	roots, err := fleet.LoadRoots(caFile)
	if err != nil {
		return nil, nil, err
	}
	listFile := keys.Revoked()
	text, err := userfile.ReadPEM(listFile)
	if errors.Is(err, fs.ErrNotExist) {
		return authority, roots, nil
	}
	if err != nil {
		return nil, nil, err
	}
	list, err := roots.ParseRevoked(text)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", listFile, err)
	}
	roots.Revoke(list)
	return authority, roots, nil
}

// findMembers returns each NAME for which the directory has both NAME.pem and NAME.key, except the CA's. It sets f.keyless.
func (f *renewFlags) findMembers(roots *fleet.Roots) (names []string, err error) {
	entries, err := os.ReadDir(f.dir)
	for _, e := range entries {
		name, isCert := strings.CutSuffix(e.Name(), ".pem")
		if !isCert || name == "fleet" {
			continue
		}
		if _, err := os.Stat(filepath.Join(f.dir, name+".key")); err == nil {
			names = append(names, name)
		} else if x, err := readCertificate(filepath.Join(f.dir, e.Name())); err == nil {
			if c, err := roots.Verify(x.Raw, fleet.LastValid(x.Raw, roots, x.NotAfter)); err == nil && c.Role != fleet.RoleOperator {
				f.keyless = append(f.keyless, c.Name)
			}
		}
	}
	return names, err
}

// save archives the old certificate and replaces the member's two files. A daemon that reads them in
// between rejects the mismatched pair, keeps its certificate, and reloads when the second file changes.
func (r *renewal) save() error {
	cert, key, err := r.identity.MarshalPEM()
	if err != nil {
		return err
	}
	archive := scaffold.KeysOf(r.Cert).Path("replaced")
	if err := os.MkdirAll(archive, 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(archive, fmt.Sprintf("%s-%s.pem", r.Name, r.previous.KeyID)), r.oldPEM, 0o600); err != nil {
		return err
	}
	if err = atomicfile.Replace(r.Key, key); errors.Is(err, fs.ErrNotExist) {
		err = fleet.WriteNew(r.Key, key)
	}
	if err != nil {
		return err
	}
	return atomicfile.Replace(r.Cert, cert)
}

// lagging returns the members whose certificate was renewed but that still sign with another key.
func (all renewals) lagging(live []operator.Certificate) (members []string) {
	for _, m := range live {
		role, renewed, switched := fleet.RoleRegion, false, false
		if m.Role == string(gossip.RoleDirector) {
			role = fleet.RoleDirector
		}
		for _, r := range all {
			if r.Role == role && r.identity.Cert.Owns(m.Member) {
				renewed, switched = true, switched || r.identity.Cert.KeyID.String() == m.Key
			}
		}
		if renewed && !switched {
			members = append(members, m.Member)
		}
	}
	return members
}
