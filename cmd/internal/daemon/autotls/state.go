package autotls

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

// stateVersion is the format version of the state file.
const stateVersion = 1

// state is the content of the state file. It is one file so that a certificate and its key change together. Keys and
// certificates are in PEM format.
type state struct {
	Version    int    `json:"version"`
	AccountKey string `json:"account_key"`
	// Directory identifies the authority that issued Chain.
	Directory string `json:"directory,omitempty"`
	Chain     string `json:"certificate,omitempty"`
	Key       string `json:"key,omitempty"`

	Backoff backoff `json:"backoff,omitzero"`
}

// errDamaged marks a state file that can be read but not used. Everything in it can be obtained again.
var errDamaged = errors.New("invalid content")

// loadState returns an empty state if the file does not exist.
func loadState(file string) (state, error) {
	data, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return state{}, nil
	} else if err != nil {
		return state{}, fmt.Errorf("acme.state_file: %w", err)
	}
	var s state
	if err = json.Unmarshal(data, &s); err == nil && s.Version != stateVersion {
		err = fmt.Errorf("the format version is %d, want %d", s.Version, stateVersion)
	}
	if err == nil {
		_, err = parseKey(s.AccountKey)
	}
	if err != nil {
		return state{}, fmt.Errorf("%s: %w: %w", file, errDamaged, err)
	}
	return s, nil
}

func (s state) save(file string) error {
	s.Version = stateVersion
	data, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	if err = atomicfile.Replace(file, data); errors.Is(err, fs.ErrNotExist) {
		err = fleet.WriteNew(file, data)
	}
	if err != nil {
		return fmt.Errorf("acme.state_file: %w", err)
	}
	return nil
}

func (s state) pair() (*tls.Certificate, error) {
	pair, err := tls.X509KeyPair([]byte(s.Chain), []byte(s.Key))
	if err != nil {
		return nil, fmt.Errorf("use the issued certificate: %w", err)
	}
	return &pair, nil
}

// newKey returns a P-256 key and its PEM encoding.
func newKey() (*ecdsa.PrivateKey, string, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, "", err
	}
	der, err := x509.MarshalECPrivateKey(key)
	return key, string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der})), err
}

func parseKey(text string) (*ecdsa.PrivateKey, error) {
	block, _ := pem.Decode([]byte(text))
	if block == nil {
		return nil, errors.New("the account key is not in PEM format")
	}
	return x509.ParseECPrivateKey(block.Bytes)
}
