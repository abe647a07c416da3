package home

import (
	"cmp"
	"os"
	"path/filepath"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
)

// DefaultFleetDir is where rhumb init writes by default.
const DefaultFleetDir = "fleet"

// MemberName is the directory of rhumb join within the state directory.
const MemberName = "member"

// MemberDir returns the directory that rhumb join writes and rhumb run reads. It is apart from the files of rhumb
// serve, whose API keys a fleet's must not replace.
func MemberDir() (string, error) {
	dir, err := Dir()
	if err != nil {
		return "", err
	}
	return filepath.Join(dir, MemberName), nil
}

// JoinedDir is like [MemberDir], but root gets the directory of the service if it has no member of its own.
func JoinedDir() (string, error) {
	dir, err := MemberDir()
	isRoot := os.Geteuid() == 0 && os.Getenv(Variable) == ""
	_, hasServed := Recorded(Serve, ServiceDir)
	if service := filepath.Join(ServiceDir, MemberName); isRoot && scaffold.JoinedAs(dir) == "" && (hasServed || scaffold.JoinedAs(service) != "") {
		return service, nil
	}
	return dir, err
}

// FleetDir returns the directory of rhumb init, given the value of --dir.
func FleetDir(given string) string {
	if given == "" && IsAbsent(DefaultFleetDir) {
		dir := scaffold.Dir(".")
		if stored := StoredContext(); stored.Fleet != "" {
			dir = scaffold.DirOf(stored.Fleet)
		}
		if dir.HasFleet() {
			return string(dir)
		}
	}
	return cmp.Or(given, DefaultFleetDir)
}

// CertificatesDir returns the directory that holds fleet.pem: the given or working one, or else the one in initDir.
func CertificatesDir(given, initDir string) string {
	keys := string(scaffold.Dir(initDir).Keys())
	if IsAbsent(scaffold.Keys(given).FleetCert()) && !IsAbsent(keys) {
		return keys
	}
	return cmp.Or(given, ".")
}
