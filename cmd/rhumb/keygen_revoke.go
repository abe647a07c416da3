package main

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// caFlags name the files of the fleet's CA.
type caFlags struct{ cert, key string }

func (f *caFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&f.cert, "fleet", "fleet.pem", "the fleet's certificate `file`; the default is also looked for in fleet/keys")
	flags.StringVar(&f.key, "fleet-key", "fleet.key", "the fleet's key `file`; the default is also looked for beside --fleet")
}

// load reads the CA. It first replaces each default that names no file by the place where rhumb init puts it.
func (f *caFlags) load(cmd *cobra.Command) (*fleet.Authority, error) {
	if !cmd.Flags().Changed("fleet") {
		f.cert = filepath.Join(home.CertificatesDir("", home.DefaultFleetDir), f.cert)
	}
	if !cmd.Flags().Changed("fleet-key") && home.IsAbsent(f.key) {
		f.key = scaffold.KeysOf(f.cert).FleetKey()
	}
	return fleet.LoadAuthority(f.cert, f.key)
}

// revokedList is the output of rhumb keygen revoke.
type revokedList struct {
	File         string `json:"list_file"`
	Number       uint64 `json:"number"`
	Certificates int    `json:"certificates"`
}

// String describes the result and the next step.
func (l revokedList) String() string {
	return fmt.Sprintf("list          %s\nnumber        %d\ncertificates  %d\nIt takes effect once you give it to a director: rhumb gossip revoke %s", l.File, l.Number, l.Certificates, l.File)
}

func keygenRevoke() *cobra.Command {
	var ca caFlags
	var file string
	cmd := &cobra.Command{
		Use:   "revoke CERTIFICATE|NAME...",
		Short: "Add certificates to the fleet's signed revocation list",
		Long: `Add certificates to the revocation list, creating it if needed. Give .pem files,
or the name of a member or credential to revoke all its certificates that are kept
beside --fleet. Distribute the list with rhumb gossip revoke, or set fleet.revoked_file on any
one member.`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			authority, err := ca.load(cmd)
			if err != nil {
				return badInput{err}
			}
			keys := scaffold.KeysOf(ca.cert)
			if !cmd.Flags().Changed("list") && home.IsAbsent(file) && scaffold.DirOf(ca.cert).HasFleet() {
				file = keys.Revoked()
			}
			var certs []string
			for _, arg := range args {
				if found := scaffold.CertificatesOf(string(keys), arg); len(found) > 0 && !home.IsFile(arg) {
					certs = append(certs, found...)
				} else {
					certs = append(certs, arg)
				}
			}
			list, err := revoke(authority, file, certs)
			if err != nil {
				return badInput{err}
			}
			return show(cmd, revokedList{file, list.Number, list.Count()})
		},
	}
	ca.add(cmd.Flags())
	cmd.Flags().StringVar(&file, "list", "revoked.pem", "revocation list `file`; in a fleet of rhumb init, the default is beside --fleet")
	return cmd
}

// revoke adds the named certificate files and retired name servers to the revocation list, and replaces it atomically.
func revoke(authority *fleet.Authority, file string, names []string, nameServers ...string) (list *fleet.Revoked, err error) {
	old, err := userfile.ReadPEM(file)
	isNew := errors.Is(err, fs.ErrNotExist)
	if err == nil {
		list, err = fleet.NewRoots(authority).ParseRevoked(old)
	}
	if err != nil && !isNew {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	var certs [][]byte
	for _, name := range names {
		b, err := userfile.ReadPEM(name)
		if err != nil {
			return nil, err
		}
		certs = append(certs, b)
	}
	if list, err = authority.Retire(list, certs, nameServers, time.Now()); err != nil {
		return nil, err
	}
	if isNew {
		return list, fleet.WriteNew(file, list.MarshalPEM())
	}
	return list, atomicfile.Replace(file, list.MarshalPEM())
}
