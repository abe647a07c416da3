// Package renewal says how to renew a certificate, which depends on how a member got its files.
package renewal

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// JoinFile is the file by which rhumb join marks a member's directory.
const JoinFile = "join.json"

// PrivateSubject is the common name of the TLS certificates that a fleet's private CA issues.
const PrivateSubject = "rhumb-gateway"

// Installation is how a fleet's members get their certificates.
type Installation uint8

// The kinds of installation.
const (
	Delivered Installation = iota // by Helm or by copying
	Joined                        // by rhumb join
	Issued                        // by an issuer such as cert-manager
)

// Beside returns the installation of a member, given any file in the directory of its certificates.
func Beside(file string) Installation {
	if _, err := os.Stat(filepath.Join(filepath.Dir(file), JoinFile)); err == nil && file != "" {
		return Joined
	}
	return Delivered
}

// Of is like [Beside] for a member whose certificate may be from an issuer.
func Of(fromIssuer bool, file string) Installation {
	if fromIssuer {
		return Issued
	}
	return Beside(file)
}

// minGain is the least time by which a CA must outlast a certificate for a renewal to end the warnings.
const minGain = 30 * 24 * time.Hour

// Member returns the remedy for the expiry of a member's certificate. member may be an agent's name, such as eu/agent-1.
// ca is the fleet's own CA, or nil.
func (i Installation) Member(member string, expires time.Time, ca *x509.Certificate) string {
	switch {
	case i == Issued, ca == nil:
		return "check why its issuer has not renewed it, with `kubectl describe certificate` for cert-manager"
	case ca.NotAfter.Sub(expires) < minGain:
		return i.CA()
	case i == Joined:
		return invite(member)
	default:
		return "run `rhumb renew` where the fleet's key is, and deliver the new files"
	}
}

// CA returns the remedy for the expiry of the fleet's CA.
func (i Installation) CA() string {
	if i == Joined {
		return "replace the fleet's CA with `rhumb init --recover`, as docs/backup.md#losing-the-first-machine describes"
	}
	return "replace the fleet's CA with `rhumb keygen fleet`, as docs/certificates.md#replace-the-ca describes"
}

// Listener returns the remedy for the expiry of a member's TLS certificate with the given common name.
func (i Installation) Listener(member, subject string) string {
	switch {
	case subject != PrivateSubject:
		return "replace the certificate and its key"
	case i == Joined:
		return invite(member)
	default:
		return "run `rhumb init` where the fleet's directory is, and deliver the new files"
	}
}

func invite(member string) string {
	name, _, _ := strings.Cut(member, "/")
	return "run `rhumb invite " + name + "` where the fleet's directory is, and the printed `rhumb join` on " + name +
		"; if that directory is lost, see docs/backup.md#losing-the-first-machine"
}
