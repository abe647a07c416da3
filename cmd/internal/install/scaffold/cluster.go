package scaffold

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
)

// clusterDirector is the director of a Helm release without a zone.
const clusterDirector = "ns1"

// WriteClusterKeys writes the keys of a Helm release without a zone to a new directory. The files are named as in [Keys],
// so that a fleet can start from them.
func WriteClusterKeys(dir string, grant fleet.Grant, now time.Time) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return fmt.Errorf("%w; name a new directory inside an existing one", err)
	}
	k := &keyStore{dir: dir, now: now}
	if err := k.ensureAuthority(); err != nil {
		return err
	}
	return errors.Join(
		k.issue(fleet.Request{Role: fleet.RoleRegion, Name: config.StandaloneName, Grant: grant}),
		k.issue(fleet.Request{Role: fleet.RoleDirector, Name: clusterDirector}),
		k.issue(fleet.Request{Role: fleet.RoleOperator, Name: "operator"}),
		k.create(gossipKey, newSecret()),
		k.create("pepper", newSecret()),
		k.create(apiKeysFile, []byte("keys: []\n")),
		k.create(AdminTokenFile, bytes.TrimSpace(newSecret())), // Prometheus would send a line break too
		k.createAdminCert(),
	)
}

// HasGrown reports whether a release began without a zone. The keys then have the certificate of its first region, which
// may be retired.
func (m member) HasGrown() bool {
	const first = config.StandaloneName
	if m.Director == nil || m.Director.Name != clusterDirector || slices.ContainsFunc(m.Regions, func(r Region) bool { return r.Name == first }) {
		return false
	}
	return slices.ContainsFunc([]string{first + ".pem", retiredDir + "/*/" + first + ".pem"}, func(pattern string) bool {
		found, _ := fs.Glob(os.DirFS(m.keys.dir), pattern) // the patterns are valid
		return len(found) > 0
	})
}
