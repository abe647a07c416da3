package changefile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

// IdentityName is the directory with the fleet's CA and operator in a state directory. Its files are named as in [scaffold.Keys].
const IdentityName = "identity"

// IdentityFiles are the files that such a directory may have.
var IdentityFiles = []string{"fleet.pem", "fleet.key", "operator.pem", "operator.key", copiedName, grownName}

// operatorName is the name in which the changes are signed.
const operatorName = "local"

type identity struct {
	roots    *fleet.Roots
	operator *fleet.Identity
	unsaved  map[string][]byte // the files of a new one
}

// Identity returns the directory of the fleet's CA and operator, which the first change creates.
func (f File) Identity() scaffold.Keys { return scaffold.Keys(f.path(IdentityName)) }

// Signer returns the operator who signs the changes.
func (f File) Signer(now time.Time) (*fleet.Identity, error) {
	id, err := loadIdentity(f.Identity(), now)
	if err != nil {
		return nil, err
	}
	return id.operator, nil
}

// CheckIdentity returns an error if a file of the identity is damaged, or the changes that it has signed are missing.
func (f File) CheckIdentity() error {
	keys := f.Identity()
	_, err := os.Stat(f.Path())
	if err == nil && !f.HasGrown() {
		_, err = f.Signer(time.Now())
	}
	if err == nil && exists(keys.FleetKey()) {
		_, err = fleet.LoadAuthority(keys.FleetCert(), keys.FleetKey())
	}
	return err
}

// identity loads the identity, or makes one that is not saved yet.
func (f File) identity(now time.Time) (*identity, error) {
	switch {
	case f.HasGrown():
		return nil, fmt.Errorf("the gateway in %s has grown into a fleet; choose that with --admin, or use another state directory", f.Dir)
	case exists(f.path(IdentityName)):
		return loadIdentity(f.Identity(), now)
	case f.ofGrowth != nil:
		return f.ofGrowth, nil
	case exists(f.path(growthName)):
		return nil, fmt.Errorf("the gateway is growing into a fleet whose operator this user cannot read; run this as the user who ran rhumb init, "+
			"or delete %s to leave the fleet without the changes", f.path(growthName))
	}
	authority, err := fleet.NewAuthority("rhumb", now, scaffold.CALifetime)
	if err != nil {
		return nil, err
	}
	operator, err := authority.Issue(fleet.Request{Role: fleet.RoleOperator, Name: operatorName}, now)
	if err != nil {
		return nil, err
	}
	id := &identity{roots: fleet.NewRoots(authority), operator: operator, unsaved: map[string][]byte{}}
	return id, errors.Join(id.addFiles("fleet", authority), id.addFiles("operator", operator))
}

func (id *identity) addFiles(name string, pair fleet.PEMs) (err error) {
	id.unsaved[name+".pem"], id.unsaved[name+".key"], err = pair.MarshalPEM()
	return err
}

func loadIdentity(keys scaffold.Keys, now time.Time) (*identity, error) {
	roots, err := fleet.LoadRoots(keys.FleetCert())
	if err != nil {
		return nil, err
	}
	operator, err := fleet.LoadIdentity(keys.Operator()+".pem", keys.Operator()+".key", roots, now)
	return &identity{roots: roots, operator: operator}, err
}

// saveIdentity saves a new identity wholly or not at all. It first writes the changes so far, so that an identity without that
// file always means a loss.
func (f File) saveIdentity(id *identity, saved *changeset.Set) error {
	if id.unsaved == nil {
		return nil
	}
	if saved.Len() > 0 {
		return fmt.Errorf("%s is missing, which has signed the changes in %s; run rhumb restore", f.Identity(), f.Path())
	}
	if err := f.write(id, saved); err != nil {
		return err
	}
	temp := f.path(IdentityName + ".new")
	defer func() { _ = os.RemoveAll(temp) }() // the next attempt overwrites it
	if err := os.MkdirAll(temp, 0o700); err != nil {
		return err
	}
	for name, text := range id.unsaved {
		if err := atomicfile.Write(filepath.Join(temp, name), text); err != nil {
			return err
		}
	}
	if err := os.Rename(temp, f.path(IdentityName)); err != nil {
		return err
	}
	return atomicfile.SyncDir(f.Dir)
}
