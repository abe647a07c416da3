package home

import (
	"crypto/rand"
	"fmt"
	"os"
	"slices"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

// KeyRule is the value of --require-keys. It says when rhumb serve requires API keys.
type KeyRule uint8

// The rules.
const (
	KeysOnceCreated KeyRule = iota // from the first key on, and beyond loopback; it does not start if it cannot tell
	KeysAlways                     // also before the first key
	KeysIfFound                    // only if it finds a keys file
	keysInFile                     // the keys file must exist, because a flag has named it or it has been read
)

// ServeState is where rhumb serve keeps its keys, routes and usage.
type ServeState struct {
	Gateway
	rule KeyRule
	// unusable is why the state directory could not be opened or created. Its files are then unknown.
	unusable error
}

// OpenServeState finds the state directory, and creates it if needed. keysFile replaces that of the directory, unless it is "".
func OpenServeState(keysFile string, rule KeyRule) ServeState {
	dir, err := Create()
	s := ServeState{Gateway: ServeIn(dir), rule: rule}
	if err == nil {
		_, err = os.ReadDir(dir)
	}
	if err != nil {
		s.Gateway, s.unusable = Gateway{Command: Serve}, err
	}
	if keysFile != "" {
		s.Keys, s.Pepper, s.rule = absolute(keysFile), absolute(PepperBeside(keysFile)), keysInFile
	}
	return s
}

// Rule returns the rule that applies now.
func (s *ServeState) Rule() KeyRule { return s.rule }

// RequireKeys makes the gateway refuse every client until it has a key.
func (s *ServeState) RequireKeys() { s.rule = KeysAlways }

// LoadKeys returns the API keys, or nil if the gateway is open to everyone.
func (s *ServeState) LoadKeys() (*keyring.Ring, error) {
	const remedy = "or pass --require-keys=false to serve without keys"
	switch {
	case s.rule != keysInFile && s.hasSuccessor():
		return nil, fmt.Errorf("the keys in %s have moved to a fleet, which may have revoked some; use rhumb run, or review them and pass --keys %[1]s", s.Keys)
	case s.rule == keysInFile, !IsAbsent(s.Keys):
		ring, err := (config.Auth{KeysFile: s.Keys, PepperFile: s.Pepper}).LoadKeys()
		if err != nil {
			return nil, fmt.Errorf("read the API keys: %w; correct the file, or move it away and use rhumb restore", err)
		}
		s.rule = keysInFile
		return ring, nil
	case s.rule == KeysIfFound:
		return nil, nil //nolint:nilnil // nil means that no key is required
	case s.unusable != nil:
		return nil, fmt.Errorf("cannot look for API keys in the state directory: %w; repair it, set $%s to another, %s", s.unusable, Variable, remedy)
	case s.rule == KeysAlways:
		pepper := make([]byte, keyring.HashSize)
		_, _ = rand.Read(pepper) // never fails
		return keyring.New(pepper, nil)
	case !IsAbsent(s.Pepper):
		return nil, fmt.Errorf("this gateway has had API keys, but %s is missing; restore it, create a key with rhumb keys create, %s", s.Keys, remedy)
	default:
		return nil, nil //nolint:nilnil // nil means that no key is required
	}
}

// Lock reserves the state directory for this process's usage records and daily counts.
func (s *ServeState) Lock() (*os.File, error) {
	if s.unusable != nil {
		return nil, s.unusable
	}
	return s.Gateway.Lock()
}

// ServeHasKeys reports whether rhumb serve has a keys file in a directory of [Searched], or has last run with one.
func ServeHasKeys() bool {
	return slices.ContainsFunc(Searched(), func(dir string) bool { return IsFile(InDir(Serve, dir).Keys) })
}
