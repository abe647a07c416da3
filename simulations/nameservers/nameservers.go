// Package nameservers measures how much name servers answer with a processor's second, side by
// side: the same question, the address of a model for a client's network, by the same database of
// places, from the same asker. `make bench-dns` runs it.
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

	"github.com/rhumb-lb/rhumb/simulations/process"
)

//go:embed data
var data embed.FS

// question is what all are asked, of their zone.
const (
	zone     = "inference.test"
	question = "llama." + zone
)

// server is a program that is measured.
type server struct {
	name, about string
	files       string   // folder of templates in data; none for a program without files
	start       []string // program and arguments, in which DIR is the folder of its files
}

// DIR, ADDR and PORT stand for where a server's files are, and where it listens.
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

// signed is Rhumb with a signed zone, another director by the files of the first, and only beside it.
const signed = "rhumb-signed"

// changing is Rhumb while its plan changes each second.
const changing = "rhumb, changing"

// place is what a server's files are made from.
type place struct {
	Dir      string
	Listen   netip.AddrPort
	Database string
	Seed     netip.AddrPort // of Rhumb: another member's gossip
}

// write makes the server's files in its folder.
func (s *server) write(p *place) error {
	if s.files == "" {
		return nil
	}
	root := "data/" + s.files
	return fs.WalkDir(data, root, func(name string, entry fs.DirEntry, err error) error {
		at := filepath.Join(p.Dir, strings.TrimPrefix(name, root))
		if err != nil || entry.IsDir() {
			return errors.Join(err, os.MkdirAll(at, 0o755)) // some servers give up root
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

// command is what starts the server on one processor. It is false if its program is not there.
func (s *server) command(p *place, programs map[string]string, processor string) (args []string, ok bool) {
	bin, ok := programs[s.start[0]]
	if !ok {
		bin, ok = process.Find(s.start[0])
	}
	words := strings.NewReplacer("DIR", p.Dir, "ADDR", p.Listen.Addr().String(), "PORT", strings.TrimPrefix(p.Listen.String(), p.Listen.Addr().String()+":"))
	args = []string{"-c", processor, bin}
	for _, arg := range s.start[1:] {
		args = append(args, words.Replace(arg))
	}
	return args, ok
}
