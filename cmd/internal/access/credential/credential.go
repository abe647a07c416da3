// Package credential implements the one secret with which a job, such as that of a CI system, manages a fleet's keys, teams,
// prices and routes. A credential holds the job's certificate and private key, the fleet's CA, and hints for finding a director.
package credential

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
)

// Variable is the environment variable from which commands read a credential.
const Variable = "RHUMB_CREDENTIAL"

// prefix names the format. No API key's ID has an underscore or is empty, so a credential is never taken for a key's token.
const prefix = "rhumb__job1_"

// maxSize is several times the size in bytes of a credential with two CAs and twenty directors.
const maxSize = 32 << 10

// Credential is a job's verified identity, and its fleet.
type Credential struct {
	Identity *fleet.Identity
	Roots    *fleet.Roots
	Hints
}

// Hints say where the fleet was when the credential was made. Either may be empty.
type Hints struct {
	Zone string `json:"zone,omitempty"`
	// Directors are the gossip ports, as HOST:PORT.
	Directors []string `json:"directors,omitempty"`
}

// content is the encoded form. Its texts are in PEM format.
type content struct {
	Cert string `json:"cert"`
	Key  string `json:"key"`
	CA   string `json:"ca"`
	Hints
}

// Encode returns a credential as one line, which needs no quoting in a shell.
func Encode(job *fleet.Identity, caPEM []byte, hints Hints) (string, error) {
	cert, key, err := job.MarshalPEM()
	if err != nil {
		return "", err
	}
	text, _ := json.Marshal(content{string(cert), string(key), string(caPEM), hints}) // strings always marshal
	return prefix + base64.RawURLEncoding.EncodeToString(text), nil
}

var errDamaged = errors.New("it is not a whole credential; set it to the line that rhumb keygen credential prints")

// Parse reads and verifies a credential. It ignores white space, which secret stores may add. No error quotes the text.
func Parse(text string, now time.Time) (*Credential, error) {
	text = strings.Join(strings.Fields(text), "")
	if text == "" {
		return nil, errors.New("it is empty; check that this job may read the secret that rhumb keygen credential has printed")
	}
	encoded, hasPrefix := strings.CutPrefix(text, prefix)
	if !hasPrefix || len(encoded) > maxSize {
		return nil, errDamaged
	}
	var in content
	decoded, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || json.Unmarshal(decoded, &in) != nil {
		return nil, errDamaged
	}
	roots, err := fleet.ParseRoots([]byte(in.CA))
	if err != nil {
		return nil, errDamaged
	}
	job, err := fleet.ParseIdentity([]byte(in.Cert), []byte(in.Key), roots.WithJobs(), now)
	if err != nil {
		return nil, err
	}
	if !job.Cert.Role.IsJob() {
		return nil, fmt.Errorf("it is the certificate of %s %q, not of a job", job.Cert.Role, job.Cert.Name)
	}
	return &Credential{Identity: job, Roots: roots, Hints: in.Hints}, nil
}
