package main

import (
	"cmp"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/operator"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// evictionTime is how long a director may take to evict a revoked member. It normally takes under a second.
const evictionTime = 10 * time.Second

func (r *retirement) addRevocationFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&r.caKey, "fleet-key", "", "the fleet's key `file` (default: fleet.key beside --fleet)")
	cmd.Flags().StringArrayVar(&r.certs, "cert", nil, "a certificate `file` of the member that is not beside --fleet; can be repeated")
}

// revocation holds what is needed to revoke a member.
type revocation struct {
	role      fleet.Role
	name      string
	authority *fleet.Authority
	listFile  string
	// nameServers are the host names that the other directors must drop from the zone.
	nameServers []string
}

// prepareRevocation loads the CA and finds a member's certificates, so that a missing file stops the command before it
// has changed anything. A member that the fleet's description has may not have joined, and then has no certificate.
func (r *retirement) prepareRevocation(role fleet.Role, name string, described bool) (*revocation, error) {
	r.fleet = cmp.Or(r.fleet, scaffold.KeysOf(r.as).FleetCert())
	keys := scaffold.KeysOf(r.fleet)
	authority, err := fleet.LoadAuthority(r.fleet, cmp.Or(r.caKey, keys.FleetKey()))
	if err != nil {
		return nil, fmt.Errorf("%w; revoking needs the fleet's certificate and key, so set --fleet and --fleet-key", err)
	}
	v := &revocation{role: role, name: name, authority: authority, listFile: keys.Revoked()}
	certs, err := r.findCertificates(v)
	if err == nil && len(certs) == 0 && !described {
		err = fmt.Errorf("%s has no certificate of %s %s; check the name, or give the file with --cert", keys, role, name)
	}
	return v, err
}

// findCertificates returns the files with a member's certificates.
func (r *retirement) findCertificates(v *revocation) (files []string, err error) {
	for _, file := range slices.Concat(r.certs, scaffold.CertificatesOf(string(scaffold.KeysOf(r.fleet)), v.name)) {
		cert, err := readIssued(file, v.authority)
		switch {
		case errors.Is(err, fleet.ErrRefused) && !slices.Contains(r.certs, file): // from a CA that has been replaced
		case err != nil:
			return nil, fmt.Errorf("%s: %w", file, err)
		case cert.Role != v.role || cert.Name != v.name:
			return nil, fmt.Errorf("%s is the certificate of %s %s, not of %s %s", file, cert.Role, cert.Name, v.role, v.name)
		default:
			files = append(files, file)
		}
	}
	return files, nil
}

// readIssued reads a certificate that a CA has issued, even if it has expired.
func readIssued(file string, authority *fleet.Authority) (*fleet.Cert, error) {
	x, err := readCertificate(file)
	if err != nil {
		return nil, err
	}
	return fleet.NewRoots(authority).Verify(x.Raw, slices.MinFunc([]time.Time{x.NotAfter, authority.NotAfter()}, time.Time.Compare))
}

// revoke adds the member's certificates to the fleet's list, and waits until the director has dropped the member.
// The member must be out of the fleet's description, so that no invitation can give it another certificate.
func (r *retirement) revoke(v *revocation) error {
	certs, err := r.findCertificates(v)
	if err != nil {
		return err
	}
	if len(certs) > 0 || len(v.nameServers) > 0 {
		var current operator.Revocation
		if err := r.client.Get(r.cmd.Context(), revokedPath, &current); err != nil {
			return err
		}
		if err := v.adoptList([]byte(current.List)); err != nil {
			return err
		}
		list, err := revoke(v.authority, v.listFile, certs, v.nameServers...)
		if err != nil {
			return err
		}
		if err := r.client.Post(r.cmd.Context(), revokedPath, operator.Revocation{List: string(list.MarshalPEM())}, &revoked{}); err != nil {
			return err
		}
	}
	if len(certs) > 0 {
		r.out.done("revoked its certificates in %s and in the fleet", v.listFile)
		r.out.Secrets = scaffold.SecretsOf(r.spec, v.role)
	}
	if err := awaitMembers(r.cmd, evictionTime, "been evicted", func() ([]string, error) { return r.remaining(v) }); err != nil {
		return fmt.Errorf("%w; if they have another certificate, run the command again with --cert FILE", err)
	}
	return nil
}

// adoptList replaces the local revocation list if one of the fleet's PEM lists is a newer one from the same CA.
func (v *revocation) adoptList(lists []byte) error {
	roots := fleet.NewRoots(v.authority)
	for block, rest := pem.Decode(lists); block != nil; block, rest = pem.Decode(rest) {
		current, err := roots.ParseRevoked(block.Bytes)
		if err != nil {
			continue // another CA's
		}
		text, err := userfile.ReadPEM(v.listFile)
		if errors.Is(err, fs.ErrNotExist) {
			return fleet.WriteNew(v.listFile, current.MarshalPEM())
		}
		if local, err := roots.ParseRevoked(text); err == nil && local.Number < current.Number {
			return atomicfile.Replace(v.listFile, current.MarshalPEM())
		}
	}
	return nil
}

// remaining returns the live members that a revocation concerns, and its region if the director still has a status.
func (r *retirement) remaining(v *revocation) (names []string, err error) {
	var members []adminapi.Member
	if err := r.client.Get(r.cmd.Context(), membersPath, &members); err != nil {
		return nil, err
	}
	for _, m := range members {
		holder, _, _ := strings.Cut(m.Name, "/")
		if holder == v.name && m.State == string(gossip.MemberAlive) && (m.Role == string(gossip.RoleDirector)) == (v.role == fleet.RoleDirector) {
			names = append(names, m.Name)
		}
	}
	if len(names) > 0 || v.role != fleet.RoleRegion {
		return names, nil
	}
	all, err := r.client.Regions(r.cmd.Context())
	if slices.ContainsFunc(all, func(x adminapi.Region) bool { return x.ID == v.name }) {
		names = append(names, v.name)
	}
	return names, err
}

// archive moves a revoked member's files out of the keys of rhumb init.
func (r *retirement) archive(name string) error {
	if r.dir == "" {
		return nil
	}
	return scaffold.Archive(filepath.Join(r.dir, scaffold.KeysDir), name, time.Now())
}
