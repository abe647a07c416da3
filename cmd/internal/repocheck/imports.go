package repocheck

import (
	"fmt"
	"slices"
	"strings"
)

// Rule is a row of the import table: packages and what of ours they may import.
// A pattern "x/..." means x and all below it.
type Rule struct {
	Packages []string
	May      []string
	// StdOnly keeps libraries out altogether.
	StdOnly bool
	// Never lists packages of the standard library that have no place there.
	Never []string
	// Pure forbids goroutines: the package decides or describes.
	Pure bool
}

// outside are the packages by which code would reach out of the process.
var outside = []string{"net", "net/http", "os", "os/exec", "testing"}

// Imports is the import table. The first row that has a package is its row.
// Data flows down the list of parts (pods, agent, gossip, director, DNS) and no
// part sees one that it does not need.
var Imports = []Rule{
	{Packages: []string{"regions"}, StdOnly: true, Never: outside, Pure: true},
	{Packages: []string{"regions/regionstest"}, StdOnly: true},
	// Operators' words, whose rules all parts share.
	{Packages: []string{"regions/override"}, May: []string{"regions"}, StdOnly: true, Never: outside, Pure: true},
	// A stub that asks DNS, whoever wants to know.
	{Packages: []string{"regions/discovery/resolver"}},
	{Packages: []string{"regions/discovery"}, May: []string{"regions", "regions/discovery/resolver"}},
	{Packages: []string{"regions/discovery/..."}, May: []string{"regions", "regions/discovery"}},
	// The generated messages of Triton's gRPC protocol.
	{Packages: []string{"regions/triton/inferencepb"}},
	// It is linked into the product, so it must not bring the testing flags along.
	{
		Packages: []string{"regions/triton/tritontest", "regions/triton/tritontest/rpc"},
		May:      []string{"regions/triton/inferencepb", "regions/triton/tritontest/..."}, Never: []string{"testing"},
	},
	// What its frontends share.
	{Packages: []string{"regions/triton/tritontest/core"}, StdOnly: true, Never: []string{"testing", "net"}},
	{
		Packages: []string{"regions/triton/tritontest/socket", "regions/triton/tritontest/openai"},
		May:      []string{"regions/triton/tritontest/core", "regions/triton/tritontest/socket"}, StdOnly: true, Never: []string{"testing"},
	},
	// It has only tests, which hold the simulator against a real server.
	{Packages: []string{"regions/triton/conformance"}, StdOnly: true},
	{Packages: []string{"regions/triton"}, May: []string{"regions", "regions/triton/inferencepb"}},
	// What gateways, proxies and redirectors read of a body, and how gRPC says things.
	{Packages: []string{"regions/peek"}, StdOnly: true, Never: outside, Pure: true},
	{Packages: []string{"regions/rpc"}},
	{Packages: []string{"regions/shape"}, May: []string{"regions", "regions/rpc"}},
	{
		Packages: []string{"regions/gateway"},
		May:      []string{"regions", "regions/peek", "regions/rpc", "regions/shape", "regions/gateway/guard", "regions/gateway/keyring", "regions/gateway/affinity"},
	},
	// A region's signed word to another's gateway.
	{Packages: []string{"regions/voucher"}, May: []string{"regions", "gossip/fleet"}},
	{Packages: []string{"regions/gateway/affinity"}, May: []string{"regions"}, Pure: true},
	{Packages: []string{"regions/scale", "regions/slots"}, May: []string{"regions"}, StdOnly: true, Never: outside, Pure: true},
	// It reads what pods say, in triton's words, and has slots learn from it.
	{Packages: []string{"regions/signals"}, May: []string{"regions", "regions/triton", "regions/slots"}},
	{
		Packages: []string{"regions/probe", "regions/admit", "regions/gateway/guard", "regions/gateway/keyring", "regions/clients"},
		May:      []string{"regions"},
	},
	// How a pod is chosen, and what results say of one.
	{Packages: []string{"regions/balance", "regions/outlier"}, May: []string{"regions"}, Never: outside, Pure: true},
	{Packages: []string{"regions/pool"}, May: []string{"regions", "regions/balance", "regions/outlier"}},
	{Packages: []string{"regions/gateway/heads", "regions/gateway/gatewaytest"}, StdOnly: true},
	// What both daemons serve with: replaceable TLS, and the frame of the admin API.
	{Packages: []string{"regions/livetls"}, StdOnly: true},
	{Packages: []string{"regions/admin"}, May: []string{"regions", "regions/livetls"}},
	{Packages: []string{"regions/proxy"}, May: []string{"regions", "regions/pool", "regions/admit", "regions/peek", "regions/rpc", "regions/shape", "regions/proxy/..."}},
	// The client's side of a request, its ways to pods, the watch over them, where it
	// goes, and what may be repeated.
	{Packages: []string{"regions/proxy/client", "regions/proxy/link", "regions/proxy/vigil"}},
	{Packages: []string{"regions/proxy/place"}, May: []string{"regions", "regions/pool", "regions/admit"}, StdOnly: true, Never: outside, Pure: true},
	{Packages: []string{"regions/proxy/budget"}, May: []string{"regions"}, StdOnly: true, Never: outside, Pure: true},
	// The splitter of event streams, and what decides on how a cut one goes on.
	{Packages: []string{"regions/proxy/sse"}, StdOnly: true, Never: outside, Pure: true},
	// An answer's bytes, from one pod or several.
	{Packages: []string{"regions/proxy/answer"}, May: []string{"regions/proxy/resume", "regions/proxy/sse", "regions/rpc", "regions/triton/inferencepb"}},
	// It names statuses in the words of net/http.
	{Packages: []string{"regions/proxy/resume"}, May: []string{"regions/proxy/sse", "regions/triton/inferencepb"}, Never: []string{"net", "os", "os/exec", "testing"}, Pure: true},
	// Places in other regions, by directors' rows or the same plan.
	// For whoever reads names that people type.
	{Packages: []string{"regions/spelling"}, StdOnly: true, Never: outside, Pure: true},
	{Packages: []string{"regions/spill"}, May: []string{"regions", "director", "director/latency"}, StdOnly: true, Never: outside, Pure: true},
	{
		Packages: []string{"regions/agent"},
		May:      []string{"regions", "regions/...", "gossip", "gossip/challenge", "gossip/fleet", "gossip/wire"},
	},
	{Packages: []string{"gossip/fleet"}, May: []string{"regions"}, StdOnly: true},
	{Packages: []string{"gossip/wire"}, May: []string{"regions", "regions/override"}, Never: outside, Pure: true},
	// The queue of what members pass on for each other.
	{Packages: []string{"gossip/relay"}, StdOnly: true, Never: outside, Pure: true},
	{Packages: []string{"gossip"}, May: []string{"regions", "regions/override", "gossip/beat", "gossip/wire", "gossip/fleet", "gossip/challenge", "gossip/lane", "gossip/uplink", "gossip/mesh", "gossip/relay", "gossip/rejoin", "gossip/ring", "gossip/sockets", "gossip/trust", "gossip/view"}},
	// When a status is sent.
	{Packages: []string{"gossip/beat"}, May: []string{"regions"}, StdOnly: true, Never: outside, Pure: true},
	// What directors ask regions, and how these answer.
	{Packages: []string{"gossip/challenge"}, May: []string{"regions", "gossip/wire", "gossip/fleet"}, Never: outside, Pure: true},
	// Streams between members of which only one can connect, and what waits for them.
	{Packages: []string{"gossip/lane"}, StdOnly: true, Never: outside, Pure: true},
	{Packages: []string{"gossip/uplink"}, May: []string{"gossip/wire", "gossip/fleet", "gossip/lane"}},
	{Packages: []string{"gossip/view"}, May: []string{"regions/override", "gossip/wire"}, Never: outside, Pure: true},
	// How far members are from each other.
	{Packages: []string{"gossip/mesh"}, May: []string{"regions", "gossip/wire"}, Never: outside, Pure: true},
	// Which records are believed.
	{Packages: []string{"gossip/trust"}, May: []string{"regions", "regions/override", "gossip/wire", "gossip/fleet"}, Never: outside, Pure: true},
	{Packages: []string{"gossip/sockets"}, May: []string{"regions"}},
	{Packages: []string{"gossip/rejoin"}},
	// The shared keys: what to hold, use and drop.
	{Packages: []string{"gossip/ring"}, StdOnly: true, Never: outside, Pure: true},
	// A part of the daemons' admin API.
	{Packages: []string{"gossip/operator"}, May: []string{"regions/admin", "regions/override", "gossip", "gossip/fleet", "gossip/ring", "gossip/view"}},
	{Packages: []string{"gossip/gossiptest"}, May: []string{"regions", "gossip", "gossip/wire", "gossip/fleet"}},
	// Where the clients of a host go who are not to go by distance alone.
	{Packages: []string{"director/policy", "director/market"}, May: []string{"regions"}, StdOnly: true, Never: outside, Pure: true},
	{Packages: []string{"director"}, May: []string{"regions", "regions/override", "director/market", "director/policy"}, Never: outside, Pure: true},
	{Packages: []string{"director/latency"}, May: []string{"regions"}, StdOnly: true, Never: outside, Pure: true},
	// Who the regions' clients are, as a director reads it from agents.
	{Packages: []string{"director/census"}, May: []string{"regions", "regions/clients"}},
	// How much of a region's claims is believed.
	{Packages: []string{"director/credit"}, May: []string{"regions"}, StdOnly: true, Never: outside, Pure: true},
	// Records for certificates, which all directors know.
	{Packages: []string{"director/acme"}, StdOnly: true, Never: outside, Pure: true},
	// What plans were made from, on disk.
	{Packages: []string{"director/journal"}, May: []string{"regions", "director", "director/latency"}},
	// What is answered today in the directors' place. It asks as a resolver would.
	{Packages: []string{"director/today"}, May: []string{"dnsserver/dnstest"}},
	// What an operator's order would do.
	{Packages: []string{"director/preflight"}, May: []string{"regions", "regions/override", "director"}, StdOnly: true, Never: outside, Pure: true},
	// Whom a new configuration would answer otherwise.
	{Packages: []string{"director/canary"}, May: []string{"regions", "director"}, StdOnly: true, Never: outside, Pure: true},
	// Which director answers by a changed configuration first.
	{Packages: []string{"director/rollout"}, StdOnly: true, Never: outside, Pure: true},
	// What a director has in mind from one plan to the next.
	{Packages: []string{"director/mind"}, May: []string{"regions", "regions/override", "director", "director/credit", "director/latency"}, StdOnly: true, Never: outside, Pure: true},
	{Packages: []string{"director/geo/..."}, May: []string{"regions", "director/geo", "director/latency"}},
	{Packages: []string{"director/redirect", "director/dashboard"}, May: []string{"regions", "regions/peek", "director"}},
	{Packages: []string{"director/node/statefile"}, May: []string{"regions", "director", "director/census", "director/credit", "gossip"}},
	{Packages: []string{"director/node/answers"}, May: []string{"regions", "director", "director/geo", "dnsserver"}, Never: outside, Pure: true},
	{
		Packages: []string{"director/node"},
		May:      []string{"regions", "regions/override", "regions/spelling", "director", "director/...", "dnsserver", "dnsserver/cookie", "dnsserver/doh", "dnsserver/rrl", "dnsserver/update", "gossip", "gossip/challenge", "gossip/wire", "gossip/fleet", "gossip/operator", "regions/admin", "regions/livetls"},
	},
	{Packages: []string{"dnsserver"}, May: []string{"dnsserver/cookie", "dnsserver/datagram", "dnsserver/dnssec", "dnsserver/proxy", "dnsserver/rrl", "dnsserver/tap", "dnsserver/template", "dnsserver/update"}},
	// Keys and signatures of a zone.
	{Packages: []string{"dnsserver/dnssec"}},
	// It asks as a resolver would, and knows how signatures are made.
	{Packages: []string{"dnsserver/delegation"}, May: []string{"dnsserver/dnssec"}},
	{Packages: []string{"dnsserver/datagram"}},
	// Replies that are copied from one that was packed.
	{Packages: []string{"dnsserver/template"}, StdOnly: true, Never: outside, Pure: true},
	// Who is known to receive what is sent to it, and how much the others get.
	{Packages: []string{"dnsserver/cookie", "dnsserver/rrl"}, Pure: true},
	// For whom a proxy speaks.
	{Packages: []string{"dnsserver/proxy"}, StdOnly: true, Never: outside, Pure: true},
	// What was asked and answered, for a collector.
	{Packages: []string{"dnsserver/tap"}},
	// Queries in requests.
	{Packages: []string{"dnsserver/doh"}, StdOnly: true},
	// What signed messages want to change.
	{Packages: []string{"dnsserver/update"}, Pure: true},
	{Packages: []string{"dnsserver/dnstest"}, May: []string{"dnsserver"}},
	// Configurations and manifests; deploy itself has only tests.
	{Packages: []string{"deploy", "deploy/example"}, StdOnly: true},
	// How packets fare between sites.
	{Packages: []string{"simulations/wan/link"}, StdOnly: true, Never: outside, Pure: true},
	{
		Packages: []string{"simulations/..."},
		May:      []string{"regions/...", "gossip/...", "director/...", "dnsserver/...", "simulations/...", "deploy/example"},
	},
	{Packages: []string{"cmd/internal/client", "cmd/internal/telemetry", "cmd/internal/repocheck", "cmd/internal/trial"}},
	// YAML that must have the shape of a Go type, whatever it says.
	{Packages: []string{"cmd/internal/config/strict"}, May: []string{"regions/spelling"}},
	{Packages: []string{"cmd/internal/config/keysfile"}, May: []string{"cmd/internal/config/strict", "regions", "regions/gateway/keyring"}},
	{Packages: []string{"cmd/internal/config/podsfile"}, May: []string{"cmd/internal/config/strict", "regions"}},
	{Packages: []string{"cmd/internal/config/configtest"}, May: []string{"regions", "gossip/fleet"}},
	{Packages: []string{"cmd/internal/config/reload"}, May: []string{"cmd/internal/config", "cmd/internal/config/strict"}},
	// It reads a file in the words of regions.
	{
		Packages: []string{"cmd/internal/config"},
		May: []string{
			"cmd/internal/config/strict", "cmd/internal/config/keysfile", "cmd/internal/config/podsfile", "regions/spelling",
			"regions", "regions/admin", "regions/agent", "regions/balance", "regions/discovery/...", "regions/gateway/...", "regions/proxy/...", "gossip", "gossip/fleet", "gossip/ring",
			"director/node", "director/geo", "director/geo/places", "director/policy", "director/redirect", "director/today", "dnsserver", "dnsserver/cookie", "dnsserver/dnssec", "dnsserver/rrl", "dnsserver/tap", "dnsserver/update",
		},
	},
	{
		Packages: []string{"cmd/rhumb"},
		May: []string{
			"cmd/internal/client", "cmd/internal/config/...", "cmd/internal/telemetry", "cmd/internal/trial", "director/today", "regions", "regions/override", "regions/agent", "regions/gateway/...", "regions/triton/tritontest",
			"director/node", "gossip", "gossip/fleet", "gossip/operator", "gossip/ring", "gossip/trust", "dnsserver", "dnsserver/delegation", "dnsserver/dnssec", "simulations/...",
		},
	},
}

// matches reports whether a path below the module is one that a pattern means.
func matches(pattern, path string) bool {
	if root, below := strings.CutSuffix(pattern, "/..."); below {
		return path == root || strings.HasPrefix(path, root+"/")
	}
	return path == pattern
}

func anyMatches(patterns []string, path string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return matches(p, path) })
}

// ruleFor finds the row of a package.
func ruleFor(table []Rule, path string) (Rule, bool) {
	i := slices.IndexFunc(table, func(r Rule) bool { return anyMatches(r.Packages, path) })
	if i < 0 {
		return Rule{}, false
	}
	return table[i], true
}

// CheckImports compares what packages import, outside of their tests, with the
// table.
func CheckImports(packages []Package, table []Rule) []string {
	var found []string
	for _, p := range packages {
		rule, ok := ruleFor(table, p.Path())
		if !ok {
			found = append(found, violate(p.Path(), "has no row in the import table; give it one"))
			continue
		}
		for _, imported := range p.Imports {
			ours, isOurs := strings.CutPrefix(imported, Module+"/")
			first, _, _ := strings.Cut(imported, "/")
			switch {
			case isOurs && !anyMatches(rule.May, ours):
				found = append(found, violate(p.Path(), "may not import %s; define an interface beside the caller, or move what both need down", ours))
			case !isOurs && rule.StdOnly && strings.Contains(first, "."):
				found = append(found, violate(p.Path(), "may not import the library %s; it is a leaf of the standard library only", imported))
			case slices.Contains(rule.Never, imported):
				found = append(found, violate(p.Path(), "may not import %s; do that in the package that calls it", imported))
			}
		}
	}
	return found
}

// ImportTable prints each package with what of ours it imports.
func ImportTable(packages []Package) string {
	var b strings.Builder
	for _, p := range packages {
		var ours []string
		for _, imported := range p.Imports {
			if path, isOurs := strings.CutPrefix(imported, Module+"/"); isOurs {
				ours = append(ours, path)
			}
		}
		fmt.Fprintf(&b, "%-30s %s\n", p.Path(), strings.Join(ours, " "))
	}
	return b.String()
}

// CheckDocs wants a comment that says what each package is.
func CheckDocs(packages []Package) []string {
	var found []string
	for _, p := range packages {
		if p.Doc == "" && len(p.GoFiles) > 0 {
			found = append(found, violate(p.Path(), "has no package comment; say in a sentence what it is"))
		}
	}
	return found
}
