package scaffold

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// Files in a [Keys] directory.
const (
	fleetCert = "fleet.pem"
	fleetKey  = "fleet.key"
	gossipKey = "gossip.key"
)

// ChangesFile is the name of the operator's copy of the fleet's changes.
const ChangesFile = "changes.jsonl"

// Dir is the directory in which rhumb init describes a fleet.
type Dir string

// DirOf returns the directory from which rhumb init would have issued a certificate. It need not describe a fleet.
func DirOf(certificate string) Dir { return Dir(KeysOf(certificate).Path("..")) }

// HasFleet reports whether rhumb init has written to d.
func (d Dir) HasFleet() bool {
	_, err := os.Lstat(d.Description())
	return !errors.Is(err, fs.ErrNotExist)
}

// CertLifetime returns the fleet's lifetime for certificates. Zero means until the CA expires.
func (d Dir) CertLifetime() (time.Duration, error) {
	if !d.HasFleet() {
		return 0, nil
	}
	spec, err := Load(string(d))
	return spec.certLifetime(), err
}

// Description returns the path of the fleet's description.
func (d Dir) Description() string { return filepath.Join(string(d), StateFile) }

// Keys returns the directory of the fleet's certificates and secrets.
func (d Dir) Keys() Keys { return Keys(filepath.Join(string(d), KeysDir)) }

// Keys is a directory with a fleet's certificates and secrets: that of a [Dir], of a member, or of rhumb keygen.
type Keys string

// KeysOf returns the directory that holds a certificate.
func KeysOf(certificate string) Keys { return Keys(filepath.Dir(certificate)) }

// Path returns the path of a file in k.
func (k Keys) Path(name string) string { return filepath.Join(string(k), name) }

// FleetCert returns the path of the certificate of the fleet's CA.
func (k Keys) FleetCert() string { return k.Path(fleetCert) }

// FleetKey returns the path of the private key of the fleet's CA.
func (k Keys) FleetKey() string { return k.Path(fleetKey) }

// GossipKey returns the path of the gossip key.
func (k Keys) GossipKey() string { return k.Path(gossipKey) }

// Operator returns the path of the operator's certificate and key without their extensions, as --as takes it.
func (k Keys) Operator() string { return k.Path("operator") }

// Revoked returns the path of the revocation list.
func (k Keys) Revoked() string { return k.Path("revoked.pem") }

// APIKeys returns the path of the keys file.
func (k Keys) APIKeys() string { return k.Path(apiKeysFile) }

// Pepper returns the path of the pepper.
func (k Keys) Pepper() string { return k.Path("pepper") }

// Changes returns the path of [ChangesFile].
func (k Keys) Changes() string { return k.Path(ChangesFile) }
