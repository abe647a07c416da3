package scaffold

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/certificates/renewal"
	"github.com/rhumb-lb/rhumb/internal/fleet/fleetstage"
)

// Files in a joined machine's directory that other commands read.
const (
	joinFile       = renewal.JoinFile
	AdminTokenFile = "admin.token"
	PodsFile       = "pods.yaml"
	apiKeysFile    = "keys.yaml"
)

// joinVersion is the format version of joinFile.
const joinVersion = 1

// joinState is the content of joinFile.
type joinState struct {
	Version int    `json:"version"`
	Name    string `json:"name"`
	// Files has the same meaning as in [state].
	Files map[string]string `json:"files"`
	// Fleet is the description as of the join, for a recovery. Releases up to 0.6.0 saved none.
	Fleet *Spec `json:"fleet,omitempty"`
}

// JoinedAs returns the name under which the machine with the given directory has joined, or "" if that cannot be read.
func JoinedAs(dir string) string {
	var s joinState
	if data, err := readFile(filepath.Join(dir, joinFile)); err != nil || json.Unmarshal(data, &s) != nil {
		return ""
	}
	return s.Name
}

// Join describes one run of rhumb join.
type Join struct {
	// Dir is where the machine keeps its configuration, keys and state.
	Dir string
	// Name, Pins and Redeem come from the invitation.
	Name   string
	Pins   func(caDER []byte) bool
	Redeem func(request []byte) (response []byte, err error)
	// Backends are the URLs of the region's inference servers. They replace an existing list only if the user has
	// not edited it.
	Backends []string
	// Labels are the names under the zone, besides those of the fleet's models, that the gateway's certificate needs.
	Labels []string
	// DNSAddresses are the local addresses for the name server. Empty means all.
	DNSAddresses []netip.Addr
	// Recover, if set, allows the invitation of another CA. It checks the new fleet's changes before any file is written.
	Recover func(seed *changeset.Batch) error
}

// Run makes new keys, has them certified and writes the machine's files. On a machine that has joined before, it
// replaces keys and settings but keeps the user's edits. It uses the invitation only after checking the directory.
func (j Join) Run() (Machine, *Result, error) {
	previous, err := j.checkDir()
	if err != nil {
		return Machine{}, nil, err
	}
	keys, request, err := j.newApplication()
	if err != nil {
		return Machine{}, nil, err
	}
	response, err := j.Redeem(request)
	if err != nil {
		return Machine{}, nil, err
	}
	m, result, err := j.install(response, keys, previous)
	if err != nil {
		command := "rhumb invite " + j.Name
		if j.Recover != nil {
			command += " --recover"
		}
		return Machine{}, nil, fmt.Errorf("%w; then get a new invitation with %s", err, command)
	}
	return m, result, nil
}

// checkDir creates the directory and returns the state of an earlier run for the same machine, if any.
func (j Join) checkDir() (s joinState, err error) {
	if err := os.MkdirAll(j.Dir, 0o700); err != nil {
		return s, err
	}
	probe, err := os.CreateTemp(j.Dir, ".probe")
	if err != nil {
		return s, fmt.Errorf("%w; run this command as the user that owns %s", err, j.Dir)
	}
	if err := errors.Join(probe.Close(), os.Remove(probe.Name())); err != nil {
		return s, err
	}
	s, err = readJoinState(j.Dir)
	store := &keyStore{dir: j.Dir}
	isFirst := errors.Is(err, fs.ErrNotExist)
	switch {
	case isFirst && !store.has(fleetCert) && j.Recover != nil:
		return s, fmt.Errorf("%s has nothing to recover; run this as the member's user and with its $RHUMB_HOME, or omit --recover for a new machine", j.Dir)
	case err != nil && !isFirst:
		return s, err
	case !isFirst && s.Name != j.Name && !store.has(j.Name+".pem"): // a director names its machine once the region is retired
		return s, fmt.Errorf("this machine has joined as %s, but the invitation is for %s; use the right invitation, or another $RHUMB_HOME", s.Name, j.Name)
	case store.has(fleetCert) && j.Recover == nil && !holdsCA(store.path(fleetCert), j.Pins):
		return s, errors.New("this machine has joined another fleet, or the invitation was altered; " +
			"to keep its API keys and bill under a new CA, use --recover as docs/backup.md#losing-the-first-machine describes; for an unrelated fleet, use another $RHUMB_HOME")
	}
	return s, nil
}

func readJoinState(dir string) (s joinState, err error) {
	file := filepath.Join(dir, joinFile)
	data, err := readFile(file)
	if err != nil {
		return s, err
	}
	if json.Unmarshal(data, &s) != nil || s.Version != joinVersion {
		return s, fmt.Errorf("%s is damaged or from a newer rhumb; move only that file away to join anew", file)
	}
	return s, nil
}

// machineKeys are a machine's new private keys in PEM format.
type machineKeys struct{ region, director, tls []byte }

// newApplication makes all keys that a machine may need, and the encoded application for them.
func (j Join) newApplication() (keys machineKeys, request []byte, err error) {
	_, region, regionErr := ed25519.GenerateKey(rand.Reader)
	_, director, directorErr := ed25519.GenerateKey(rand.Reader)
	listener, listenerErr := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err := errors.Join(regionErr, directorErr, listenerErr); err != nil {
		return keys, nil, err
	}
	a := application{Labels: j.Labels, Boot: bootID(), Recovers: j.Recover != nil}
	for _, k := range []struct {
		key      crypto.Signer
		pem, csr *[]byte
	}{{region, &keys.region, &a.Region}, {director, &keys.director, &a.Director}, {listener, &keys.tls, &a.TLS}} {
		if *k.pem, err = encodeKey(k.key); err != nil {
			return keys, nil, err
		}
		if *k.csr, err = x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, k.key); err != nil {
			return keys, nil, err
		}
	}
	request, err = json.Marshal(a)
	return keys, request, err
}

// install writes the files that follow from the inviter's response.
func (j Join) install(response []byte, keys machineKeys, previous joinState) (Machine, *Result, error) {
	var w welcome
	if err := json.Unmarshal(response, &w); err != nil {
		return Machine{}, nil, fmt.Errorf("read the inviter's response: %w; use the same version of rhumb on both machines", err)
	}
	if err := w.Fleet.validate(); err != nil {
		return Machine{}, nil, fmt.Errorf("the fleet's description is invalid: %w", err)
	}
	m, ok := w.Fleet.machine(j.Name)
	if !ok {
		return Machine{}, nil, fmt.Errorf("the fleet's description has no machine %q; add it with rhumb init", j.Name)
	}
	if j.Recover != nil {
		if err := j.checkRecovery(&w); err != nil {
			return Machine{}, nil, err
		}
	}
	store := &keyStore{dir: j.Dir}
	r := &renderer{files: map[string][]byte{}}
	result := &Result{Spec: w.Fleet, Seed: w.Seed, Rules: w.Rules}
	secrets := w.secrets(m, keys)
	if own, err := store.loadPair("tls"); err == nil && w.TLSCert != "" && own.cert.Subject.CommonName != renewal.PrivateSubject {
		delete(secrets, "tls.crt")
		delete(secrets, "tls.key")
		result.Edited = append(result.Edited, "tls.crt")
	}
	// The daemons maintain their gossip keys.
	initial := map[string][]byte{AdminTokenFile: newSecret()}
	if w.AdminToken != "" {
		initial[AdminTokenFile] = []byte(w.AdminToken)
	}
	for _, d := range w.Fleet.daemons(m) {
		d.HasCA, d.DNSAddresses, d.Backends = w.TLSCA != "", j.DNSAddresses, j.Backends
		r.add(d.Daemon+".yaml", d)
		initial[d.GossipFile()] = []byte(w.GossipKey)
		if d.Region != nil {
			r.add(PodsFile, d)
			r.files[apiKeysFile] = []byte(w.APIKeys)
		}
	}
	if r.err != nil {
		return m, nil, r.err
	}
	moved, err := j.moveEdits(r.files, previous, &w.Fleet)
	if err != nil {
		return m, nil, err
	}
	result.Moved = moved
	if staysInFleet := previous.Name != "" && j.Recover == nil; staysInFleet {
		maps.DeleteFunc(initial, func(name string, _ []byte) bool { return store.has(name) })
	}
	maps.Copy(secrets, initial)
	if w.Stage != fleetstage.Unknown {
		secrets[fleetstage.Name] = w.Stage.Text()
	}
	for _, name := range slices.Sorted(maps.Keys(secrets)) {
		if err := writeFile(store.path(name), secrets[name]); err != nil {
			return m, nil, err
		}
	}
	hashes, err := j.writeEditable(result, r.files, previous.Files)
	if err != nil {
		return m, nil, err
	}
	data, _ := json.MarshalIndent(joinState{Version: joinVersion, Name: j.Name, Files: hashes, Fleet: &w.Fleet}, "", "  ") // it has just been decoded
	return m, result, writeFile(store.path(joinFile), append(data, '\n'))
}

// writeEditable stores the files that the user may edit, like [Result.write].
func (j Join) writeEditable(r *Result, files map[string][]byte, previous map[string]string) (map[string]string, error) {
	known := map[string]string{}
	if _, isRegion := files[PodsFile]; isRegion {
		// Earlier releases recorded no hash of this file. It counts as unedited, so that it gets the fleet's revocations.
		known[apiKeysFile], _ = hashFile(filepath.Join(j.Dir, apiKeysFile)) // write reports the error
	}
	maps.Copy(known, previous)
	if pods, err := readFile(filepath.Join(j.Dir, PodsFile)); err == nil && files[PodsFile] != nil {
		edited := hash(pods) != known[PodsFile]
		lacks := func(url string) bool { return !bytes.Contains(pods, []byte(strconv.Quote(url))) }
		switch {
		case len(j.Backends) == 0 && !edited:
			files[PodsFile] = pods
		case edited && !slices.ContainsFunc(j.Backends, lacks): // the list needs no update
			known[PodsFile] = hash(files[PodsFile])
		}
	}
	return r.write(j.Dir, files, known)
}

// secrets returns the certificates and keys that every join replaces, by file name.
func (w *welcome) secrets(m Machine, keys machineKeys) map[string][]byte {
	files := map[string][]byte{fleetCert: []byte(w.CA)}
	if r := m.Region; r != nil {
		files[r.Name+".pem"], files[r.Name+".key"] = []byte(w.RegionCert), keys.region
		files["pepper"] = []byte(w.Pepper)
	}
	if d := m.Director; d != nil {
		files[d.Name+".pem"], files[d.Name+".key"] = []byte(w.DirectorCert), keys.director
	}
	if w.TLSCert != "" {
		files["tls.crt"], files["tls.key"] = []byte(w.TLSCert), keys.tls
	}
	if w.ReadToken != "" {
		files[ReadTokenFile] = []byte(w.ReadToken)
	}
	if w.TLSCA != "" {
		files[tlsCA+".crt"] = []byte(w.TLSCA)
	}
	return files
}
