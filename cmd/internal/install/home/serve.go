package home

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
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
	// hasLoaded is set once the gateway has had keys. It then goes on applying changes beside a member that replaces it.
	hasLoaded bool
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

// LoadKeys returns the keys of the keys file, over which the signed changes apply, or nil if the gateway is open to everyone.
// hasSigned says whether those changes concern any key.
func (s *ServeState) LoadKeys(hasSigned bool) (*keyring.Ring, error) {
	const remedy = "or pass --require-keys=false to serve without keys"
	hasFile := !IsAbsent(s.Keys)
	switch {
	case s.rule != keysInFile && !s.hasLoaded && (hasFile || hasSigned) && s.hasSuccessor():
		return nil, fmt.Errorf("the keys in %s have moved to a fleet, which may have revoked some; use rhumb run, or set $%s to another directory", s.Dir, Variable)
	case s.rule == keysInFile, hasFile:
		ring, err := (config.Auth{KeysFile: s.Keys, PepperFile: s.Pepper}).LoadKeys()
		if err != nil {
			return nil, fmt.Errorf("read the API keys: %w; correct the file, or move it away and use rhumb restore", err)
		}
		s.rule = keysInFile
		return ring, nil
	case hasSigned:
		s.hasLoaded = true
		return s.emptyRing()
	case s.rule == KeysIfFound:
		return nil, nil //nolint:nilnil // nil means that no key is required
	case s.unusable != nil:
		return nil, fmt.Errorf("cannot look for API keys in the state directory: %w; repair it, set $%s to another, %s", s.unusable, Variable, remedy)
	case s.rule == KeysAlways:
		pepper := make([]byte, keyring.HashSize)
		_, _ = rand.Read(pepper) // never fails
		return keyring.New(pepper, nil)
	case !IsAbsent(s.Pepper):
		return nil, fmt.Errorf("this gateway has had API keys, but %s has none; restore them, create one with rhumb keys create, %s", s.Dir, remedy)
	default:
		return nil, nil //nolint:nilnil // nil means that no key is required
	}
}

// emptyRing creates the pepper if needed, because secrets that must outlast a restart derive from it.
func (s *ServeState) emptyRing() (*keyring.Ring, error) {
	if err := CreatePepper(s.Pepper); err != nil {
		return nil, err
	}
	pepper, err := config.ReadPepper(s.Pepper)
	if err != nil {
		return nil, fmt.Errorf("read the pepper: %w; move it away, and use rhumb restore", err)
	}
	return keyring.New(pepper, nil)
}

// CreatePepper writes a random pepper, unless the file exists. Several processes may call it at once.
func CreatePepper(file string) error {
	if !IsAbsent(file) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	unlock, err := atomicfile.LockDir(filepath.Dir(file))
	if err != nil {
		return err
	}
	defer unlock()
	if !IsAbsent(file) {
		return nil
	}
	pepper := make([]byte, keyring.HashSize)
	_, _ = rand.Read(pepper) // never fails
	return atomicfile.Write(file, []byte(base64.StdEncoding.EncodeToString(pepper)+"\n"))
}

// Lock reserves the state directory for this process's usage records and daily counts.
func (s *ServeState) Lock() (*os.File, error) {
	if s.unusable != nil {
		return nil, s.unusable
	}
	return s.Gateway.Lock()
}

// ServeHasKeys reports whether rhumb serve has keys in a directory of [Searched], or has last run with a keys file.
func ServeHasKeys() bool {
	return slices.ContainsFunc(Searched(), func(dir string) bool { return InDir(Serve, dir).HasKeys() })
}

// HasKeys reports whether the gateway has a keys file, or a signed change to a key.
func (g *Gateway) HasKeys() bool {
	if IsFile(g.Keys) {
		return true
	}
	signed, err := g.Store().Read()
	return err == nil && signed.HasKeys()
}
