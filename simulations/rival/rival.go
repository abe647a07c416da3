// Package rival has other people's servers that can take the places of Rhumb's in a drill on
// live processes: name servers those of its directors, and proxies those of its agents. They
// run as Debian packages them, each with the settings that are best for this job; the files
// in data are these, and say why.
package rival

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/simulations/process"
)

// Server is a program that others have made.
type Server struct {
	Name string
	// About says in a line what it does and how it is set.
	About string
	// Files are templates of its files, which are made from a [Place].
	Files fs.FS
	// Start runs it until it is killed, and Reload tells it that its files have changed; none
	// for one that looks itself.
	Start, Reload Command
}

// Command is a program and its arguments, in which DIR stands for the folder of its files.
type Command []string

const dir = "DIR"

var nameServers = []*Server{
	{
		Name: "gdnsd", About: "DNS to the nearest healthy region, marked down after one failed check; TTL 5 s",
		Files: files("gdnsd"), Start: Command{"gdnsd", "-c", dir, "start"},
	},
	{
		Name: "pdns", About: "DNS to the nearest healthy region, using Lua records with a check every second; TTL 5 s",
		Files: files("pdns"), Start: Command{"pdns_server", "--config-dir=" + dir}, Reload: Command{"pdns_control", "--config-dir=" + dir, "reload"},
	},
	{
		Name: "knot", About: "DNS to the nearest region, without health checks; TTL 5 s",
		Files: files("knot"), Start: Command{"knotd", "-c", dir + "/knot.conf"}, Reload: Command{"knotc", "-c", dir + "/knot.conf", "reload"},
	},
}

var proxies = []*Server{
	{
		Name: "haproxy", About: "least connections, queueing when pods are full, a health check every second, retries, spillover",
		Files: files("haproxy"), Start: Command{"haproxy", "-db", "-f", dir + "/haproxy.cfg"},
	},
	{
		Name: "nginx", About: "least connections, passive health checks, retries, spillover",
		Files: files("nginx"), Start: Command{"nginx", "-e", "stderr", "-c", dir + "/nginx.conf"},
	},
}

// Rival directs a drill's clients in Rhumb's place.
type Rival struct {
	Names *Server // answers names in the places of directors
	Proxy *Server // stands before a region's pods; nil for Rhumb's gateways, each by itself
}

// All are the rivals that show each server beside the best of the other kind.
func All() []*Rival {
	gdnsd, haproxy := nameServers[0], proxies[0]
	out := []*Rival{{gdnsd, haproxy}}
	for _, s := range proxies[1:] {
		out = append(out, &Rival{gdnsd, s})
	}
	for _, s := range nameServers[1:] {
		out = append(out, &Rival{s, haproxy})
	}
	return out
}

// ByName finds a rival by its name server, or by that and a proxy, as gdnsd+haproxy.
func ByName(name string) (*Rival, error) {
	names, proxy, both := strings.Cut(name, "+")
	r := &Rival{find(nameServers, names), find(proxies, proxy)}
	if r.Names == nil || both && r.Proxy == nil {
		return nil, fmt.Errorf("unknown third-party server %q: must be one of %s, optionally with one of %s, as in gdnsd+haproxy",
			name, known(nameServers), known(proxies))
	}
	return r, nil
}

func find(among []*Server, name string) *Server {
	if i := slices.IndexFunc(among, func(s *Server) bool { return s.Name == name }); i >= 0 {
		return among[i]
	}
	return nil
}

func known(among []*Server) string {
	var out []string
	for _, s := range among {
		out = append(out, s.Name)
	}
	return strings.Join(out, ", ")
}

// String is the rival's name.
func (r *Rival) String() string {
	if r.Proxy == nil {
		return r.Names.Name
	}
	return r.Names.Name + "+" + r.Proxy.Name
}

// About says in a line what the rival does.
func (r *Rival) About() string {
	if r.Proxy == nil {
		return r.Names.About + "; Rhumb's gateways, without spillover"
	}
	return r.Names.About + "; " + r.Proxy.About
}

// Missing are the programs of the rival that are not installed.
func (r *Rival) Missing() []string {
	var out []string
	for _, s := range []*Server{r.Names, r.Proxy} {
		if s == nil {
			continue
		}
		if _, there := process.Find(s.Start[0]); !there {
			out = append(out, s.Start[0])
		}
	}
	return out
}
