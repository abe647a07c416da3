package main

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/credential"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// credentialFlags are the flags of rhumb keygen credential.
type credentialFlags struct {
	ca        caFlags
	life      time.Duration
	readOnly  bool
	directors []string
}

// madeCredential is the output of rhumb keygen credential.
type madeCredential struct {
	Credential string    `json:"credential"`
	Cert       string    `json:"cert_file"`
	Expires    time.Time `json:"expires"`
}

// String returns the secret alone, so that it can be piped into a secret store.
func (m madeCredential) String() string { return m.Credential }

func keygenCredential() *cobra.Command {
	var f credentialFlags
	cmd := &cobra.Command{
		Use: "credential NAME", Short: "Generate the one secret with which a CI job manages access", Args: cobra.ExactArgs(1),
		Long: `Print a secret that can change a fleet's keys, teams, prices and routes, and nothing
else. A job that has it in $RHUMB_CREDENTIAL reaches the directors at their gossip
port. Revoke it with rhumb keygen revoke NAME. See docs/apply.md.`,
		Example: "  rhumb keygen credential ci --expires 365d\n  rhumb keygen credential review --read-only",
		RunE: func(cmd *cobra.Command, args []string) error {
			made, err := f.issue(cmd, args[0])
			if err != nil {
				return badInput{err}
			}
			if !wantsJSON(cmd) {
				cmd.PrintErrf("The credential %s expires on %s, and cannot be shown again. Store it as the secret %s.\nKeep %s, which is needed to revoke it.\n",
					args[0], made.Expires.Format(time.DateOnly), credential.Variable, made.Cert)
			}
			return show(cmd, made)
		},
	}
	f.ca.add(cmd.Flags())
	cmd.Flags().DurationVar(&f.life, "expires", 0, "`lifetime` of the credential (default: that of rhumb init --cert-expires, or else until the fleet's CA expires)")
	cmd.Flags().BoolVar(&f.readOnly, "read-only", false, "allow only exports, lists and dry runs")
	cmd.Flags().StringArrayVar(&f.directors, "director", nil, "a director's gossip port, `HOST[:PORT]` (default: those of rhumb init); can be repeated")
	return cmd
}

func (f *credentialFlags) issue(cmd *cobra.Command, name string) (made madeCredential, err error) {
	authority, err := f.ca.load(cmd)
	if err != nil {
		return made, fmt.Errorf("%w; run this on the machine that ran rhumb init", err)
	}
	keys := scaffold.KeysOf(f.ca.cert)
	dir := filepath.Join(string(keys), scaffold.JobsDir, name)
	if slices.ContainsFunc(scaffold.CertificatesOf(string(keys), name), func(file string) bool { return filepath.Dir(file) != dir }) {
		return made, fmt.Errorf("%s is the name of a member or an operator; choose another", name)
	}
	request := fleet.Request{Role: fleet.RoleAccessEditor, Name: name}
	if f.readOnly {
		request.Role = fleet.RoleAccessReader
	}
	if request.Lifetime, err = chooseLifetime(cmd, f.life, f.ca.cert); err != nil {
		return made, err
	}
	job, err := authority.Issue(request, time.Now())
	if err != nil {
		return made, err
	}
	caPEM, err := userfile.ReadPEM(f.ca.cert)
	if err != nil {
		return made, err
	}
	made = madeCredential{Cert: filepath.Join(dir, job.Cert.KeyID.String()+".pem"), Expires: job.Cert.NotAfter}
	if made.Credential, err = credential.Encode(job, caPEM, f.hints()); err != nil {
		return made, err
	}
	return made, saveCertificate(job, made.Cert)
}

// hints returns where a job finds the directors. A fleet that was set up by hand has no description.
func (f *credentialFlags) hints() (hints credential.Hints) {
	for _, director := range f.directors {
		if _, _, err := net.SplitHostPort(director); err != nil {
			director = net.JoinHostPort(strings.Trim(director, "[]"), credential.GossipPort)
		}
		hints.Directors = append(hints.Directors, director)
	}
	spec, err := scaffold.Load(string(scaffold.DirOf(f.ca.cert)))
	if err != nil {
		return hints
	}
	hints.Zone = spec.Zone
	for _, contact := range spec.Contacts() {
		if contact.Role == fleet.RoleDirector && len(f.directors) == 0 {
			hints.Directors = append(hints.Directors, contact.Gossip)
		}
	}
	return hints
}

func saveCertificate(id *fleet.Identity, file string) error {
	cert, _, err := id.MarshalPEM()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	return fleet.WriteNew(file, cert)
}
