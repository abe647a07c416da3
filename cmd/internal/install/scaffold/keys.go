package scaffold

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

const (
	apiToken = "api.token" // the token of the first API key
)

const day = 24 * time.Hour

// CALifetime is the lifetime of a new CA. By default the certificates that it issues last as long, because an expiry would
// stop a fleet that nobody attends. A stolen key is revoked.
const CALifetime = 36500 * day

// secretSize is the size in bytes of the gossip key, the pepper, the admin token and the TSIG secret.
const secretSize = 32

// keyStore is the keys directory. It creates missing keys and never replaces one.
type keyStore struct {
	dir string
	now time.Time
	// lifetime is that of new certificates. Zero means until their CA expires.
	lifetime time.Duration
	initial  map[string][]byte // see Change.Keys

	written  []string
	warnings []string
}

func (k *keyStore) path(name string) string { return filepath.Join(k.dir, name) }

// has reports whether a file exists. If that is unknown, it returns true, so that reading the file reports
// the cause.
func (k *keyStore) has(name string) bool {
	_, err := os.Lstat(k.path(name))
	return !errors.Is(err, fs.ErrNotExist)
}

func (k *keyStore) read(name string) ([]byte, error) { return readFile(k.path(name)) }

func readFile(path string) ([]byte, error) { return userfile.Read(path, maxFile) }

func (k *keyStore) record(names ...string) {
	for _, name := range names {
		k.written = append(k.written, KeysDir+"/"+name)
	}
}

// create writes a file that must not exist yet.
func (k *keyStore) create(name string, data []byte) error {
	k.record(name)
	return fleet.WriteNew(k.path(name), data)
}

// save writes NAME.pem and NAME.key, which must not exist yet.
func (k *keyStore) save(name string, p fleet.PEMs) error {
	k.record(name+".pem", name+".key")
	return fleet.Save(p, k.path(name+".pem"), k.path(name+".key"))
}

// ensure creates the keys that the fleet lacks. isNew is set on the first run in a directory.
func (k *keyStore) ensure(s *Spec, isNew bool) error {
	for _, name := range []string{fleetCert, gossipKey, "pepper"} {
		if !isNew && !k.has(name) {
			return fmt.Errorf("%s is missing, and a new one would not match the running fleet; restore the file from a backup", k.path(name))
		}
	}
	if err := os.MkdirAll(k.dir, 0o700); err != nil {
		return err
	}
	for name, data := range k.initial {
		if have, _ := os.ReadFile(k.path(name)); bytes.Equal(have, data) {
			continue // the user has copied it
		}
		if err := k.create(name, data); err != nil {
			return err
		}
	}
	if err := k.ensureFleet(s, isNew); err != nil {
		return err
	}
	secrets := []string{gossipKey, "pepper", AdminTokenFile}
	if s.usesHelm() {
		secrets = append(secrets, "acme.key")
	}
	if s.Prometheus {
		secrets = append(secrets, ReadTokenFile)
	}
	for _, name := range secrets {
		if k.has(name) {
			continue
		}
		if err := k.create(name, newSecret()); err != nil {
			return err
		}
	}
	return errors.Join(k.ensureAPIKey(), k.ensureTLS(s))
}

// newSecret returns random bytes as one line of base64.
func newSecret() []byte {
	secret := make([]byte, secretSize)
	_, _ = rand.Read(secret) // never fails
	return []byte(base64.StdEncoding.EncodeToString(secret) + "\n")
}

// regionRequest returns the request for a region's certificate, which grants its one endpoint.
func (s *Spec) regionRequest(r *Region) (fleet.Request, error) {
	endpoint, err := core.ParseEndpoint(s.URL(r), r.Addresses...)
	grant := fleet.Grant{Endpoints: []core.Endpoint{endpoint}, Geographies: r.Geographies}
	return fleet.Request{Role: fleet.RoleRegion, Name: r.Name, Grant: grant}, err
}

// ensureFleet creates the fleet's CA and the members' certificates.
func (k *keyStore) ensureFleet(s *Spec, isNew bool) error {
	if err := k.ensureAuthority(); err != nil {
		return err
	}
	if isNew { // later, the operator may have taken the files away
		if err := k.issue(fleet.Request{Role: fleet.RoleOperator, Name: "operator"}); err != nil {
			return err
		}
	}
	if s.Deploy == DeployJoin {
		return nil
	}
	return k.ensureMembers(s)
}

// ensureAuthority creates the fleet's CA.
func (k *keyStore) ensureAuthority() error {
	if k.has(fleetCert) {
		return nil
	}
	authority, err := fleet.NewAuthority("rhumb", k.now, CALifetime)
	if err != nil {
		return err
	}
	return k.save("fleet", authority)
}

// ensureMembers creates the keys and certificates of regions and directors.
func (k *keyStore) ensureMembers(s *Spec) error {
	var wanted []fleet.Request
	for i := range s.Regions {
		r, err := s.regionRequest(&s.Regions[i])
		if err != nil {
			return err
		}
		if err := k.checkGrant(r.Name, &r.Grant); err != nil {
			return err
		}
		wanted = append(wanted, r)
	}
	for _, d := range s.Directors {
		wanted = append(wanted, fleet.Request{Role: fleet.RoleDirector, Name: d.Name})
	}
	for _, request := range wanted {
		if err := k.issue(request); err != nil {
			return err
		}
	}
	return nil
}

// checkGrant returns an error if a region has a certificate that does not allow its endpoint, or has other
// geographies. The check of the configuration reports all other problems with the certificate.
func (k *keyStore) checkGrant(region string, want *fleet.Grant) error {
	cert, key := k.path(region+".pem"), k.path(region+".key")
	if roots, err := fleet.LoadRoots(k.path(fleetCert)); err == nil {
		if id, err := fleet.LoadIdentity(cert, key, roots, k.now); err == nil {
			if problem := grantMismatch(&id.Cert.Grant, want); problem != "" {
				return fmt.Errorf("region %q: its certificate %s; to get a new one, move %s and %s away and run this command again", region, problem, cert, key)
			}
		}
	}
	return nil
}

// grantMismatch says why a certificate cannot stand for the wanted one, or returns "".
func grantMismatch(have, want *fleet.Grant) string {
	switch {
	case have.AllowsEndpoint(want.Endpoints[0]) != nil:
		return "is for another address or host"
	case !slices.Equal(have.Geographies, slices.Compact(slices.Sorted(slices.Values(want.Geographies)))):
		return fmt.Sprintf("has the geographies %v, but --region gives %v", have.Geographies, want.Geographies)
	default:
		return ""
	}
}

// issue creates a member's certificate unless it exists. Only then is the CA's key read, so that it can
// stay offline otherwise.
func (k *keyStore) issue(r fleet.Request) error {
	if k.has(r.Name + ".pem") {
		return nil
	}
	authority, err := fleet.LoadAuthority(k.path(fleetCert), k.path(fleetKey))
	if err != nil {
		return fmt.Errorf("issue a certificate for %s: %w; put the fleet's key at %s for this run", r.Name, err, k.path(fleetKey))
	}
	r.Lifetime = k.lifetimeUnder(authority)
	id, err := authority.Issue(r, k.now)
	if err != nil {
		return fmt.Errorf("issue a certificate for %s: %w", r.Name, err)
	}
	return k.save(r.Name, id)
}

// lifetimeUnder returns the [fleet.Request.Lifetime] for a new certificate of a CA.
func (k *keyStore) lifetimeUnder(authority *fleet.Authority) time.Duration {
	return max(0, min(k.lifetime, authority.NotAfter().Sub(k.now)))
}

// ensureAPIKey creates the keys file. It has one unrestricted key, unless the fleet continues a policy that has keys.
func (k *keyStore) ensureAPIKey() error {
	switch {
	case k.has(apiKeysFile):
		return nil
	case k.startsWithKeys():
		return k.create(apiKeysFile, []byte("keys: []\n"))
	}
	pepper, err := config.ReadPepper(k.path("pepper"))
	if err != nil {
		return err
	}
	token, key, err := keyring.Make(pepper, keyring.Key{ID: "default", Class: core.ClassNormal})
	if err != nil {
		return err
	}
	if err := k.create(apiToken, []byte(token+"\n")); err != nil {
		return fmt.Errorf("%s is missing, and a first API key cannot be created: %w", k.path(apiKeysFile), err)
	}
	k.record(apiKeysFile)
	return keysfile.Append(k.path(apiKeysFile), key)
}

// startsWithKeys reports whether the changes with which a fleet starts concern any key.
func (k *keyStore) startsWithKeys() bool {
	for line := range bytes.Lines(k.initial[ChangesFile]) {
		var c changeset.Change
		if json.Unmarshal(line, &c) == nil && c.Kind == changeset.Key {
			return true
		}
	}
	return false
}
