// Package nameservers benchmarks name servers in answers per CPU-second. All get the same
// query (a model's address for a client subnet), GeoIP database and load generator. Run
// it with "make bench-dns".
package nameservers

import (
	"embed"
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"text/template"

	"github.com/rhumb-lb/rhumb/simulations/demo/process"
)

//go:embed data
var data embed.FS

// The zone that all servers serve, and the name that is queried.
const (
	zone      = "inference.test"
	queryName = "llama." + zone
)

// server describes a name server under test.
type server struct {
	name, about string
	files       string   // template directory under data; empty if none is needed
	start       []string // command line
}

// servers lists the name servers under test. In their command lines, DIR, ADDR and PORT are
// replaced with the server's directory and listen address.
var servers = []server{
	{"limit", "upper bound set by the kernel: a C program that returns a fixed address", "", []string{"limit", "ADDR", "PORT"}},
	{"rhumb", "three regions, chosen by distance and agent-reported load", "rhumb", []string{"rhumb", "director", "-c", "DIR/bench.yaml"}},
	{signed, "rhumb with DNSSEC-signed answers (ECDSA P-256)", "", []string{
		"rhumb", "director", "-c", "DIR/bench.yaml", "--set", "zone.dnssec.key_dir=DIR/keys", "--set", "director.dns.listen=ADDR:PORT",
		"--set", "director.redirect.listen=ADDR:8080", "--set", "director.state_file=DIR/signed.state", "--set", "admin.listen=ADDR:8088",
		"--set", "gossip.bind=ADDR:7946", "--set", "fleet.cert_file=DIR/rhumb-signed.pem", "--set", "fleet.key_file=DIR/rhumb-signed.key",
	}},
	{"gdnsd", "three regions, chosen by distance", "gdnsd", []string{"gdnsd", "-c", "DIR", "start"}},
	{"knot", "three regions, chosen by continent", "knot", []string{"knotd", "-c", "DIR/knot.conf"}},
	{"pdns", "three regions, chosen by continent", "pdns", []string{"pdns_server", "--config-dir=DIR"}},
	{"coredns", "three regions, chosen by continent", "coredns", []string{"coredns", "-conf", "DIR/Corefile"}},
	{"nsd", "a fixed address, no geolocation", "nsd", []string{"nsd", "-d", "-c", "DIR/nsd.conf"}},
}

// signed is the name of a second Rhumb director, which serves a DNSSEC-signed zone. It reuses the
// files of the server "rhumb", which must also be selected.
const signed = "rhumb-signed"

// changing labels the measurement of Rhumb that is taken while its plan changes every second.
const changing = "rhumb, changing"

// configData is the input of a server's configuration templates.
type configData struct {
	Dir      string
	Listen   netip.AddrPort
	Database string
	Seed     netip.AddrPort // gossip seed, for Rhumb only
}

// write renders the server's configuration into its directory.
func (s *server) write(p *configData) error {
	if s.files == "" {
		return nil
	}
	root := "data/" + s.files
	return fs.WalkDir(data, root, func(name string, entry fs.DirEntry, err error) error {
		at := filepath.Join(p.Dir, strings.TrimPrefix(name, root))
		if err != nil || entry.IsDir() {
			return errors.Join(err, os.MkdirAll(at, 0o755)) // world-readable because some servers drop privileges
		}
		t, err := template.ParseFS(data, name)
		if err != nil {
			return err
		}
		f, err := os.Create(at)
		if err != nil {
			return err
		}
		return errors.Join(t.Execute(f, p), f.Close())
	})
}

// command returns the taskset arguments that run the server on one CPU, and whether the
// server is installed.
func (s *server) command(p *configData, programs map[string]string, processor string) (args []string, ok bool) {
	bin, ok := programs[s.start[0]]
	if !ok {
		bin, ok = process.Find(s.start[0])
	}
	placeholders := strings.NewReplacer("DIR", p.Dir, "ADDR", p.Listen.Addr().String(), "PORT", strings.TrimPrefix(p.Listen.String(), p.Listen.Addr().String()+":"))
	args = []string{"-c", processor, bin}
	for _, arg := range s.start[1:] {
		args = append(args, placeholders.Replace(arg))
	}
	return args, ok
}
