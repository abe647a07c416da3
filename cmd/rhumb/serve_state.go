package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/home"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
)

// keyRule says when rhumb serve requires API keys.
type keyRule uint8

const (
	keysOnceCreated keyRule = iota // from the first key on; it does not start if it cannot tell
	keysAlways                     // also before the first key
	keysIfFound                    // only if it finds a keys file
	keysInFile                     // the keys file must exist, because a flag has named it or it has been read
)

// serveState is where rhumb serve keeps its keys, routes and usage.
type serveState struct {
	home.Gateway
	rule keyRule
	// unusable is why the state directory could not be opened or created. Its files are then unknown.
	unusable error
}

// openServeState finds the state directory, and creates it if needed. keysFile replaces that of the directory, unless it is "".
func openServeState(keysFile string, rule keyRule) serveState {
	dir, err := home.Create()
	s := serveState{Gateway: home.ServeIn(dir), rule: rule}
	if err == nil {
		_, err = os.ReadDir(dir)
	}
	if err != nil {
		s.Gateway, s.unusable = home.Gateway{Command: home.Serve}, err
	}
	if keysFile != "" {
		s.Keys, s.Pepper, s.rule = absolute(keysFile), absolute(pepperBeside(keysFile)), keysInFile
	}
	return s
}

// loadKeys returns the API keys, or nil if the gateway is open to everyone.
func (s *serveState) loadKeys() (*keyring.Ring, error) {
	const remedy = "or pass --require-keys=false to serve without keys"
	switch {
	case s.rule != keysInFile && hasGrown(s.Gateway) && len(usageFiles(filepath.Join(s.Dir, memberName))) > 0:
		return nil, fmt.Errorf("the keys in %s have moved to a fleet, which may have revoked some; use rhumb run, or review them and pass --keys %[1]s", s.Keys)
	case s.rule == keysInFile, !isAbsent(s.Keys):
		ring, err := (config.Auth{KeysFile: s.Keys, PepperFile: s.Pepper}).LoadKeys()
		if err != nil {
			return nil, fmt.Errorf("read the API keys: %w; correct the file, or use rhumb restore", err)
		}
		s.rule = keysInFile
		return ring, nil
	case s.rule == keysIfFound:
		return nil, nil //nolint:nilnil // nil means that no key is required
	case s.unusable != nil:
		return nil, fmt.Errorf("cannot look for API keys in the state directory: %w; repair it, set $%s to another, %s", s.unusable, home.Variable, remedy)
	case s.rule == keysAlways:
		pepper := make([]byte, keyring.HashSize)
		_, _ = rand.Read(pepper) // never fails
		return keyring.New(pepper, nil)
	case !isAbsent(s.Pepper):
		return nil, fmt.Errorf("this gateway has had API keys, but %s is missing; restore it, create a key with rhumb keys create, %s", s.Keys, remedy)
	default:
		return nil, nil //nolint:nilnil // nil means that no key is required
	}
}

// claim reserves the state directory for this process's usage records and daily counts.
func (s *serveState) claim() (release func(), err error) {
	if s.unusable != nil {
		return nil, s.unusable
	}
	return s.Claim()
}

// pepperBeside returns the path of the pepper that belongs to a keys file.
func pepperBeside(keysFile string) string {
	return filepath.Join(filepath.Dir(keysFile), home.PepperName)
}

// isAbsent reports whether path is empty or certainly does not exist.
func isAbsent(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}
