package config

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

var (
	headerName = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)
	// protocolHeaders lists the headers that HTTP itself uses, which therefore cannot carry a credential.
	protocolHeaders = []string{"host", "connection", "content-length", "content-type", "transfer-encoding", "te", "upgrade"}
)

func (c *checker) upstream(u *Upstream) {
	const at = "agent.upstream"
	c.credential(at, &u.CredentialFile, u.Header)
	t := &u.TLS
	if !t.Enabled && (t.CAFile+t.ServerName+t.CertFile+t.KeyFile != "" || len(t.Ports) > 0) {
		c.fail(at+".tls", "has no effect without enabled: true", "add it, or remove the other settings")
	}
	if t.ServerName != "" && !isHost(t.ServerName) {
		c.fail(at+".tls.server_name", fmt.Sprintf("%q is not a host name", t.ServerName), "write a name from the pods' certificate, without scheme or port")
	}
	c.file(at+".tls.ca_file", &t.CAFile, optional)
	pair := TLS{t.CertFile, t.KeyFile}
	c.tls(at+".tls", &pair)
	t.CertFile, t.KeyFile = pair.CertFile, pair.KeyFile
	for i, port := range t.Ports {
		c.oneOf(index(at+".tls.ports", i), port, "http", "grpc", "openai", "metrics")
	}
}

// credential checks the settings credential_file and header of a section.
func (c *checker) credential(at string, file *string, header string) {
	c.file(at+".credential_file", file, optional)
	switch {
	case header == "":
	case !headerName.MatchString(header) || slices.Contains(protocolHeaders, strings.ToLower(header)):
		c.fail(at+".header", "is not the name of a header that can carry a key", "write only the name, like X-Api-Key")
	case *file == "":
		c.fail(at+".header", "has no effect without credential_file", "name the file that holds the header's value")
	}
}

// upstreamFiles checks the contents of the files that u names.
func (c *checker) upstreamFiles(u Upstream) {
	checkContent(c, "agent.upstream.credential_file", u.CredentialFile, ReadCredential, "write the pods' key as the file's only line")
	checkContent(c, "agent.upstream.tls.ca_file", u.TLS.CAFile, readCAs, "name the certificate of the CA that signed the pods' certificates")
	c.keyPair("agent.upstream.tls", TLS{u.TLS.CertFile, u.TLS.KeyFile})
}

// ReadCredential reads a file whose only line is an upstream API key.
func ReadCredential(file string) (string, error) {
	line, err := userfile.ReadLine(file)
	if strings.ContainsFunc(line, unicode.IsControl) {
		return "", fmt.Errorf("%s contains a control character", file)
	}
	return line, err
}

func readCAs(file string) (*x509.CertPool, error) {
	text, err := userfile.ReadPEM(file)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s contains no PEM certificate", file)
	}
	return pool, nil
}

func (u Upstream) options() (o agent.Upstream, err error) {
	o.Header, o.TLSPorts = u.Header, u.TLS.Ports
	if o.Credential, err = readIfSet(u.CredentialFile, ReadCredential); err != nil {
		return o, fmt.Errorf("agent.upstream.credential_file: %w", err)
	}
	if !u.TLS.Enabled {
		return o, nil
	}
	o.TLS = &tls.Config{ServerName: u.TLS.ServerName, MinVersion: tls.VersionTLS12}
	if o.TLS.RootCAs, err = readIfSet(u.TLS.CAFile, readCAs); err != nil {
		return o, fmt.Errorf("agent.upstream.tls.ca_file: %w", err)
	}
	if u.TLS.CertFile != "" {
		series, err := TLS{u.TLS.CertFile, u.TLS.KeyFile}.Series()
		if err != nil {
			return o, fmt.Errorf("agent.upstream.tls.cert_file: %w", err)
		}
		o.TLS.Certificates = series[:1]
	}
	return o, nil
}
