package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/home"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// Files in the state directory.
const (
	keysName   = "keys.yaml"
	pepperName = "pepper"
	usageName  = "usage.jsonl"
	limitsName = "limits.json"
	lockName   = "serve.lock"
)

// homeKeysFile returns the path of the keys file in the state directory, or "" if this user has no such directory.
func homeKeysFile() string {
	dir, err := home.Dir()
	if err != nil {
		return ""
	}
	// A service account often has another user's $HOME. A directory that was chosen explicitly is never ignored, because
	// the gateway would run without its keys.
	if _, err := os.Stat(dir); err != nil && !errors.Is(err, fs.ErrNotExist) && os.Getenv(home.Variable) == "" {
		return ""
	}
	return filepath.Join(dir, keysName)
}

// isAbsent reports whether path is empty or certainly does not exist.
func isAbsent(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// keepUsage makes o keep usage records and the keys' daily counts in the state directory. Only one process at a time can,
// until it calls release.
func keepUsage(o *agent.Options) (release func(), err error) {
	dir, err := home.Create()
	if err != nil {
		return nil, err
	}
	lock, err := os.OpenFile(filepath.Join(dir, lockName), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		_ = lock.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("another rhumb serve uses %s", dir)
		}
		return nil, fmt.Errorf("lock %s: %w", dir, err)
	}
	o.Usage.File, o.StateFile = filepath.Join(dir, usageName), filepath.Join(dir, limitsName)
	return func() { _ = lock.Close() }, nil // closing unlocks
}

// lendContext points admin commands at address until the caller calls restore. It returns nil if it cannot, or if the
// stored context is that of a fleet.
func lendContext(address string) (restore func()) {
	const source = "serve"
	if stored, err := home.LoadContext(); err != nil || len(stored.Admin) > 0 && stored.Source != source {
		return nil
	}
	// The second address applies if this process is killed and leaves the context behind.
	if (home.Context{Source: source, Admin: []string{address, defaultAdminAddr}}).Save() != nil {
		return nil
	}
	return func() {
		if stored, _ := home.LoadContext(); stored.Source == source {
			file, _ := home.ContextFile() // it has just been read
			_ = os.Remove(file)
		}
	}
}

// fileVersion summarizes the state of some files.
type fileVersion [sha256.Size]byte

func versionOf(files []string) fileVersion {
	h := sha256.New()
	for _, file := range files {
		if info, err := os.Stat(file); err == nil {
			inode := uint64(0)
			if sys, ok := info.Sys().(*syscall.Stat_t); ok {
				inode = sys.Ino
			}
			fmt.Fprint(h, inode, info.Size(), info.Mode(), info.ModTime().UnixNano())
		}
		fmt.Fprintln(h)
	}
	return fileVersion(h.Sum(nil))
}

// watchFiles calls changed whenever files differ from the version last applied, until ctx is canceled. It waits until
// two polls agree, because a certificate and its key are replaced one after the other.
func watchFiles(ctx context.Context, files []string, applied fileVersion, changed func()) {
	tick := time.NewTicker(250 * time.Millisecond)
	defer tick.Stop()
	for previous := applied; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		current := versionOf(files)
		if current == previous && current != applied {
			applied = current
			changed()
		}
		previous = current
	}
}
