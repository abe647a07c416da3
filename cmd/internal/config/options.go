package config

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"hash/crc32"
	"net/netip"
	"path/filepath"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home/statedir"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/fleet/fleetstage"
)

// AnyCAFile returns the file of the fleet's CA or else of its issuer, or "" outside a fleet.
func (f *Fleet) AnyCAFile() string { return cmp.Or(f.CAFile, f.IssuerCAFile) }

// roots loads the CAs of the fleet and of its issuer.
func (f *Fleet) roots() (roots *fleet.Roots, err error) {
	if f.CAFile == "" && f.IssuerCAFile != "" {
		roots = fleet.NewRoots()
	} else if roots, err = fleet.LoadRoots(f.CAFile); err != nil {
		return nil, fmt.Errorf("fleet.ca_file: %w", err)
	}
	if f.IssuerCAFile != "" {
		text, err := userfile.ReadPEM(f.IssuerCAFile)
		if err == nil {
			err = roots.TrustIssuer(text)
		}
		if err != nil {
			return nil, fmt.Errorf("fleet.issuer_ca_file: %w", err)
		}
	}
	return roots.WithIssuerOperators(f.IssuerOperators), nil
}

// identity loads the daemon's certificate and key and the fleet's CA, which may have expired.
func (c *Config) identity(now time.Time) (*fleet.Identity, *fleet.Roots, error) {
	roots, err := c.Fleet.roots()
	if err != nil {
		return nil, nil, err
	}
	cert, _ := userfile.ReadPEM(c.Fleet.CertFile) // LoadIdentity reports the error
	id, err := fleet.LoadIdentity(c.Fleet.CertFile, c.Fleet.KeyFile, roots, fleet.LastValid(cert, roots, now))
	if err != nil {
		return nil, nil, fmt.Errorf("fleet.cert_file: %w", err)
	}
	return id, roots, nil
}

// gossipOptions returns the gossip options. The caller sets the member name.
func (c *Config) gossipOptions(id *fleet.Identity, roots *fleet.Roots) (gossip.Options, error) {
	o := gossip.DefaultOptions()
	o.Identity, o.Roots, o.Label = id, roots, c.Gossip.Label
	keys, err := ReadRing(c.Gossip.KeyFile)
	if err != nil {
		return o, fmt.Errorf("gossip.key_file: %w", err)
	}
	for _, s := range keys {
		o.Keys = append(o.Keys, s[:])
	}
	o.SaveKeys = func(r ring.Ring) error { return atomicfile.Replace(c.Gossip.KeyFile, []byte(r.Text())) }
	o.KeysReadOnly = keysfile.ReadOnly(c.Gossip.KeyFile)
	o.EpochFromClock = true
	o.Allowed = c.Gossip.Allow
	o.RequireChanges = c.Gossip.RequireChanges && roots.HasOperators() // otherwise nobody can have signed any
	o.StageFile = fleetstage.Beside(c.Fleet.AnyCAFile())
	if file := c.Fleet.RevokedFile; file != "" {
		list, err := userfile.ReadPEM(file)
		if err == nil {
			_, err = roots.ParseRevoked(list)
		}
		if err != nil {
			return o, fmt.Errorf("fleet.revoked_file: %w", err)
		}
		o.Revoked = [][]byte{list}
	}
	o.Seeds, o.Links = gossip.StaticSeeds(c.Gossip.Seeds...), c.Gossip.Links
	if o.Bind, err = bindAddress(c.Gossip.Bind); err != nil {
		return o, fmt.Errorf("gossip.bind: %w", err)
	}
	if c.Gossip.Advertise != "" {
		if o.Advertise, err = c.advertisedAddress(o.Bind.Addr()); err != nil {
			return o, fmt.Errorf("gossip.advertise: %w", err)
		}
	}
	return o, nil
}

// changesFile returns the file in which a member keeps the changes to keys and routes: beside its state file or, without
// one, in the state directory. There, the CA file's path keeps the members of different fleets apart. It returns "" if
// there is no state directory either.
func (c *Config) changesFile(stateFile, member string) string {
	dir, _ := statedir.Path() // without one, only a state file gives a place
	return c.ChangesFile(dir, stateFile, member)
}

// ChangesFile returns the file of a member's changes to keys and routes if its state directory is dir, or "" if it has none.
func (c *Config) ChangesFile(dir, stateFile, member string) string {
	if stateFile != "" {
		return stateFile + ".changes"
	}
	if dir == "" {
		return ""
	}
	ca, _ := filepath.Abs(c.Fleet.AnyCAFile()) // the file has just been read
	return filepath.Join(dir, "changes", fmt.Sprintf("%s-%08x", strings.ReplaceAll(member, "/", "_"), crc32.ChecksumIEEE([]byte(ca))))
}

// bindAddress parses a listen address. An empty host means all interfaces.
func bindAddress(s string) (netip.AddrPort, error) {
	if strings.HasPrefix(s, ":") {
		s = "[::]" + s
	}
	return netip.ParseAddrPort(s)
}

func (c *Config) adminOptions() (admin.Options, error) {
	o := admin.Options{Listen: c.Admin.Listen}
	var err error
	if o.Token, err = readIfSet(c.Admin.TokenFile, userfile.ReadLine); err != nil {
		return o, fmt.Errorf("admin.token_file: %w", err)
	}
	if o.ReadToken, err = readIfSet(c.Admin.ReadTokenFile, userfile.ReadLine); err != nil {
		return o, fmt.Errorf("admin.read_token_file: %w", err)
	}
	o.TLS, err = serverTLS("admin.tls", c.Admin.TLS)
	return o, err
}

// serverTLS loads a server certificate, or returns nil if none is set.
func serverTLS(path string, t TLS) (*tls.Config, error) {
	if t.CertFile == "" {
		return nil, nil //nolint:nilnil // nil means that TLS is off
	}
	c, err := t.Load()
	if err != nil {
		return nil, fmt.Errorf("%s.cert_file: %w", path, err)
	}
	return c, nil
}

// Load reads the certificate and key for a server.
func (t TLS) Load() (*tls.Config, error) {
	series, err := t.Series()
	if err != nil {
		return nil, err
	}
	return series.Server(time.Now), nil
}
