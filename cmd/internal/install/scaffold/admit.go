package scaffold

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/fleet/fleetstage"
)

// joinedDir is the directory in KeysDir with the certificates issued by invitation, as NAME/KEYID.pem. They are kept so
// that they can be revoked.
const joinedDir = "joined"

// application is what a joining machine sends: one DER certificate request for each key that it may need. The
// machine's own names and endpoints come from the invitation and the fleet's description.
type application struct {
	Region   []byte `json:"region"`
	Director []byte `json:"director"`
	TLS      []byte `json:"tls"`
	// Labels are the agent's zone.names. Only those that a model could have are granted.
	Labels []string `json:"labels,omitempty"`
	// Boot identifies the running system; see bootID.
	Boot string `json:"boot,omitempty"`
	// Recovers is set by a machine that leaves an earlier CA, and so needs the changes signed anew.
	Recovers bool `json:"recovers,omitempty"`
}

// welcome is the response to an application. It holds no private key. The machine renders its own configuration from
// Fleet, so that the files suit its version of rhumb.
type welcome struct {
	Fleet Spec `json:"fleet"`
	// The remaining fields are the contents of files. Those that the machine does not need are empty.
	CA           string `json:"ca"`
	GossipKey    string `json:"gossip_key"`
	RegionCert   string `json:"region_cert,omitempty"`
	DirectorCert string `json:"director_cert,omitempty"`
	TLSCert      string `json:"tls_cert,omitempty"`
	TLSCA        string `json:"tls_ca,omitempty"`
	Pepper       string `json:"pepper,omitempty"`
	APIKeys      string `json:"api_keys,omitempty"`
	ReadToken    string `json:"read_token,omitempty"`
	// AdminToken is given only to the inviter's own machine, so that the operator can call its daemons from any account.
	AdminToken string           `json:"admin_token,omitempty"`
	Seed       *changeset.Batch `json:"seed,omitempty"`
	Stage      fleetstage.Stage `json:"stage,omitempty"`
	Rules      string           `json:"rules,omitempty"`
}

// Inviter admits machines to the fleet in a directory of rhumb init.
type Inviter struct {
	Spec Spec
	// Aliases are the DNS labels of the fleet's routes, for which gateways need a certificate.
	Aliases []string
	// Rules holds, by region, the text of the own settings with which a rebuilt machine starts.
	Rules map[string]string
	// Seed, if set, holds the changes to keys and routes with which a machine without any starts.
	Seed *changeset.Batch
	// SignChanges returns the seed for a machine that is being recovered.
	SignChanges func() (*changeset.Batch, error)

	dir       string
	stage     fleetstage.Stage
	keys      *keyStore
	authority *fleet.Authority
	gossipKey string // path
}

// NewInviter reads the fleet's description and its CA key. localMember is the directory in which this machine's own
// rhumb join keeps its files, if it has run.
func NewInviter(dir, localMember string) (*Inviter, error) {
	spec, err := Load(dir)
	if err != nil {
		return nil, err
	}
	if spec.Deploy != DeployJoin {
		return nil, fmt.Errorf("the fleet in %s is not deployed by invitation; to change that, run rhumb init --deploy join", dir)
	}
	keys := &keyStore{dir: filepath.Join(dir, KeysDir), lifetime: spec.certLifetime()}
	i := &Inviter{Spec: spec, dir: dir, stage: spec.stage(Joined(keys.dir)), keys: keys, gossipKey: keys.path(gossipKey)}
	if i.authority, err = fleet.LoadAuthority(keys.path(fleetCert), keys.path(fleetKey)); err != nil {
		return nil, fmt.Errorf("%w; put the fleet's key at %s while you invite", err, keys.path(fleetKey))
	}
	// Members rewrite their gossip key files during a rotation, so a local member has the current key.
	if holdsCA(filepath.Join(localMember, fleetCert), func(der []byte) bool { return slices.Equal(der, i.CA().Certificate[0]) }) {
		i.gossipKey = filepath.Join(localMember, gossipKey)
	}
	return i, nil
}

// stage returns the stage of a fleet that the named members have joined. It cannot have run without a director.
func (s *Spec) stage(joined []string) fleetstage.Stage {
	for _, name := range joined {
		if !slices.ContainsFunc(s.Regions, func(r Region) bool { return r.Name == name }) {
			return fleetstage.Established
		}
	}
	return fleetstage.New
}

// holdsCA reports whether a PEM file has a certificate that matches.
func holdsCA(file string, match func(der []byte) bool) bool {
	text, _ := os.ReadFile(file) // an unreadable file has none
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if match(block.Bytes) {
			return true
		}
	}
	return false
}

// CA returns the fleet's CA certificate and key.
func (i *Inviter) CA() tls.Certificate { return i.authority.TLS() }

// Select returns the machines that run the named regions and directors. Without names, it returns those that have not
// joined.
func (i *Inviter) Select(names []string) (selected []Machine, err error) {
	all := i.Spec.Machines()
	for _, name := range names {
		if !slices.ContainsFunc(all, func(m Machine) bool { return slices.Contains(m.members(), name) }) {
			return nil, fmt.Errorf("the fleet has no region or director %q; add it with rhumb init, or choose from %s",
				name, strings.Join(mapped(all, Machine.Name), ", "))
		}
	}
	return slices.DeleteFunc(all, func(m Machine) bool {
		return !slices.ContainsFunc(m.members(), func(member string) bool {
			return slices.Contains(names, member) || len(names) == 0 && !i.keys.has(filepath.Join(joinedDir, member))
		})
	}), nil
}

// Admit answers the application of the named machine.
func (i *Inviter) Admit(name string, request []byte, now time.Time) ([]byte, error) {
	m, err := i.invited(name)
	if err != nil {
		return nil, err
	}
	var a application
	if err := json.Unmarshal(request, &a); err != nil {
		return nil, fmt.Errorf("read the request: %w", err)
	}
	i.keys.now = now
	w, err := i.sharedFiles(m)
	if err == nil && a.Recovers {
		w.Stage = fleetstage.Established
		w.Seed, err = i.SignChanges()
	}
	if err == nil && i.Spec.ACME == "" {
		w.TLSCert, err = i.certifyListener(m, &a)
	}
	if err != nil {
		return nil, err
	}
	if a.Boot != "" && a.Boot == bootID() {
		token, _ := i.keys.read(AdminTokenFile) // without one, the machine makes its own
		w.AdminToken = string(token)
	}
	var issued []*fleet.Cert
	if m.Region != nil {
		w.Rules = i.Rules[m.Region.Name]
		r, err := i.Spec.regionRequest(m.Region)
		if err != nil {
			return nil, err
		}
		if w.RegionCert, err = i.certify(r, a.Region, &issued); err != nil {
			return nil, err
		}
	}
	if m.Director != nil {
		if w.DirectorCert, err = i.certify(fleet.Request{Role: fleet.RoleDirector, Name: m.Director.Name}, a.Director, &issued); err != nil {
			return nil, err
		}
	}
	for _, c := range issued {
		if err := i.record(c); err != nil {
			return nil, fmt.Errorf("record the certificate: %w", err)
		}
	}
	// A retirement first changes the description, and then revokes the recorded certificates. So one that has begun
	// meanwhile either shows here or finds the new certificates.
	if _, err := i.invited(name); err != nil {
		return nil, err
	}
	return json.Marshal(w)
}

// invited returns the named machine, unless it has been retired or changed since the inviter read the description.
func (i *Inviter) invited(name string) (Machine, error) {
	spec, err := Load(i.dir)
	if err != nil {
		return Machine{}, err
	}
	before, _ := i.Spec.machine(name)
	m, ok := spec.machine(name)
	if !ok || !reflect.DeepEqual(m, before) {
		return Machine{}, fmt.Errorf("the invitation has ended, because %s was retired or changed; if it is to join, run rhumb invite again", name)
	}
	return m, nil
}

// bootID returns a value that only processes under this running kernel know, or "" if it has none.
func bootID() string {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return hash(id)
}

// sharedFiles returns a welcome without the machine's own certificates. Only regions get the API keys.
func (i *Inviter) sharedFiles(m Machine) (*welcome, error) {
	w := &welcome{Fleet: i.Spec, Seed: i.Seed, Stage: i.stage}
	files := map[string]*string{i.keys.path(fleetCert): &w.CA, i.gossipKey: &w.GossipKey}
	if i.keys.has(tlsCA + ".crt") {
		files[i.keys.path(tlsCA+".crt")] = &w.TLSCA
	}
	if i.Spec.Prometheus {
		files[i.keys.path(ReadTokenFile)] = &w.ReadToken
	}
	if m.Region != nil {
		files[i.keys.path("pepper")], files[i.keys.path("keys.yaml")] = &w.Pepper, &w.APIKeys
	}
	for file, to := range files {
		data, err := readFile(file)
		if err != nil {
			return nil, err
		}
		*to = string(data)
	}
	return w, nil
}

// certify returns a member's PEM certificate and appends it to issued.
func (i *Inviter) certify(r fleet.Request, csr []byte, issued *[]*fleet.Cert) (string, error) {
	r.Lifetime = i.keys.lifetimeUnder(i.authority)
	cert, err := i.authority.Certify(r, csr, i.keys.now)
	if err != nil {
		return "", err
	}
	if slices.ContainsFunc(*issued, func(other *fleet.Cert) bool { return other.KeyID == cert.KeyID }) {
		return "", errors.New("the region and the director need different keys")
	}
	*issued = append(*issued, cert)
	return string(encodeCert(cert.DER)), nil
}

// record stores an issued certificate. If the machine has reused a key, the name is extended, since the earlier
// certificate must stay revocable.
func (i *Inviter) record(c *fleet.Cert) error {
	name := filepath.Join(joinedDir, c.Name, c.KeyID.String())
	for i.keys.has(name + ".pem") {
		name += "+"
	}
	return writeFile(i.keys.path(name+".pem"), encodeCert(c.DER))
}

// certifyListener returns a PEM certificate from the private CA.
func (i *Inviter) certifyListener(m Machine, a *application) (string, error) {
	request, err := x509.ParseCertificateRequest(a.TLS)
	if err == nil {
		err = request.CheckSignature()
	}
	if err != nil {
		return "", fmt.Errorf("read the TLS certificate request: %w", err)
	}
	ca, err := i.keys.loadPair(tlsCA)
	if err != nil {
		return "", fmt.Errorf("load the private CA for TLS: %w", err)
	}
	cert, err := i.keys.signSeries(i.Spec.listenerNames(m, append(a.Labels, i.Aliases...)), request.PublicKey, ca)
	return string(cert), err
}

// JobsDir is where a keys directory keeps the certificates of credentials, by name, so that they can be revoked.
const JobsDir = "credentials"

// CertificatesOf returns the files in a keys directory with the current and earlier certificates of a member or a job.
func CertificatesOf(keys, name string) (files []string) {
	if !labelPattern().MatchString(name) {
		return nil
	}
	keyID := strings.Repeat("[0-9a-f]", 2*len(fleet.KeyID{}))
	for _, pattern := range []string{name + ".pem", "replaced/" + name + "-" + keyID + ".pem", joinedDir + "/" + name + "/*.pem", JobsDir + "/" + name + "/*.pem"} {
		found, _ := fs.Glob(os.DirFS(keys), pattern) // the patterns are valid
		files = append(files, mapped(found, func(file string) string { return filepath.Join(keys, file) })...)
	}
	return files
}

// Joined returns the members in a keys directory that got their certificates by invitation.
func Joined(keys string) []string {
	entries, _ := os.ReadDir(filepath.Join(keys, joinedDir)) // most fleets have no such directory
	return mapped(entries, fs.DirEntry.Name)
}
