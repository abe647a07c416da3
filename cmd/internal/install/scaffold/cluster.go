package scaffold

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
)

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
		k.issue(fleet.Request{Role: fleet.RoleDirector, Name: "ns1"}),
		k.issue(fleet.Request{Role: fleet.RoleOperator, Name: "operator"}),
		k.create(gossipKey, newSecret()),
		k.create("pepper", newSecret()),
		k.create(apiKeysFile, []byte("keys: []\n")),
		k.create(AdminTokenFile, bytes.TrimSpace(newSecret())), // Prometheus would send a line break too
		k.createAdminCert(),
	)
}
