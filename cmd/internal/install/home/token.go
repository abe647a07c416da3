package home

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home/statedir"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// This file keeps the admin tokens of daemons that have no admin.token_file.

// TokenName is the admin token of rhumb serve in its state directory.
const TokenName = "admin.token"

// TokenNameAt returns the name of the token of any other daemon, whose admin API is at IP:PORT. Each address has its own
// token, so that commands never send one to another program's port.
func TokenNameAt(address string) string {
	host, port, _ := net.SplitHostPort(address)
	return "admin-" + strings.ReplaceAll(host, ":", "_") + "-" + port + ".token"
}

// OwnToken returns a token of the state directory, and its path. It generates the token if there is none.
func OwnToken(name string) (token, file string, err error) {
	dir, err := Create()
	if err != nil {
		return "", "", err
	}
	if lock, err := os.Open(dir); err == nil { // machines that share a home directory may start at once
		defer func() { _ = lock.Close() }()
		_ = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX) // some file systems have no locks
	}
	file = filepath.Join(dir, name)
	token, err = userfile.ReadLine(file)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, userfile.ErrEmpty) {
		token = rand.Text()
		err = atomicfile.Write(file, []byte(token+"\n"))
	}
	return token, file, err
}

// FindToken returns the file with the token of the daemon on this machine whose admin API is at IP:PORT, or "" if this
// user can read none.
func FindToken(address string) string {
	for _, g := range running() {
		if g.Admin == address {
			return g.TokenFile
		}
	}
	dirs := Searched()
	if os.Getenv(Variable) == "" {
		dirs = append(dirs, statedir.Below(ServiceDir)) // of the units that set no $RHUMB_HOME
	}
	for _, dir := range dirs {
		file := filepath.Join(dir, TokenNameAt(address))
		if _, err := userfile.ReadLine(file); err == nil {
			return file
		}
	}
	return ""
}
