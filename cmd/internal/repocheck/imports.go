package repocheck

import (
	"slices"
	"strings"
)

// layers lists the top-level folders from the bottom up. A package may import its own folder and those before it.
var layers = []string{"dnsserver", "internal", "deploy", "gossip", "director", "regions", "simulations", "cmd"}

// pure lists the packages that perform no I/O and start no goroutines.
// Subpackages are not included.
var pure = []string{
	"director",
	"director/acme",
	"director/impact",
	"director/capacitycap",
	"director/internal/lastcopy",
	"director/whatif",
	"director/latency",
	"director/mincostflow",
	"director/controller",
	"director/node/answers",
	"director/policy",
	"director/preflight",
	"director/zonerules",
	"dnsserver/cookie",
	"dnsserver/proxy",
	"dnsserver/rrl",
	"dnsserver/template",
	"dnsserver/update",
	"gossip/heartbeat",
	"gossip/challenge",
	"gossip/sendqueue",
	"gossip/mesh",
	"gossip/relay",
	"gossip/ring",
	"gossip/trust",
	"gossip/view",
	"gossip/wire",
	"internal/access/override",
	"internal/billing/budget",
	"internal/billing/quota",
	"internal/files/spelling",
	"internal/models/listing",
	"internal/models/names",
	"internal/models/roster",
	"internal/routing/evict",
	"internal/routing/soonest",
	"internal/routing/speed",
	"internal/sizing/peaks",
	"internal/sizing/podspeed",
	"internal/sizing/regionloss",
	"internal/sizing/requirements",
	"internal/status/overload",
	"internal/core",
	"regions/agent/scale",
	"regions/caches/cachesize",
	"regions/caches/conversations",
	"regions/caches/prefix",
	"regions/engines/modelconfig",
	"regions/engines/variants",
	"internal/formats/peek",
	"internal/formats/sse",
	"regions/placement/place",
	"regions/placement/retry",
	"regions/placement/spill",
	"regions/pool/balance",
	"regions/pool/capacity",
	"regions/pool/verdict",
	"regions/proxy/poderrors",
	"regions/proxy/resume",
	"regions/tenants/podqueue",
	"regions/tenants/sender",
	"simulations/liverun/wan/link",
}

// impure lists the imports that a pure package must not have.
var impure = []string{
	"log/slog", "net", "net/http", "os", "os/exec", "testing",
	"github.com/prometheus/client_golang/prometheus",
	"github.com/prometheus/client_golang/prometheus/promauto",
}

// typesOnly maps a pure package to an impure import that it needs for constants
// or for the types of values that its callers supply.
var typesOnly = map[string]string{
	"gossip/mesh":          "log/slog",
	"gossip/ring":          "log/slog",
	"regions/proxy/resume": "net/http",
}

// commandLine lists the packages that parse commands and flags.
var commandLine = []string{"github.com/spf13/cobra", "github.com/spf13/pflag"}

// CheckImports reports the non-test imports that break a layer rule.
func CheckImports(packages []Package) []string {
	var found []string
	for _, p := range packages {
		for _, imported := range p.Imports {
			if rule := brokenRule(p.Path(), imported); rule != "" {
				found = append(found, violate(p.Path(), "may not import %s: %s", strings.TrimPrefix(imported, Module+"/"), rule))
			}
		}
	}
	return found
}

// CheckPureList reports the entries of the list of pure packages that name no package, as happens when one is moved.
func CheckPureList(packages []Package) []string {
	var found []string
	for _, path := range pure {
		if !slices.ContainsFunc(packages, func(p Package) bool { return p.Path() == path }) {
			found = append(found, violate(path, "is listed as pure, but is no package; correct the list in imports.go"))
		}
	}
	return found
}

// brokenRule returns the layer rule that forbids an import, or "" if none does.
// The path from is relative to the module; imported is a full import path.
func brokenRule(from, imported string) string {
	to, local := strings.CutPrefix(imported, Module+"/")
	host, _, _ := strings.Cut(imported, "/")
	switch {
	case from == "internal/core" && strings.Contains(host, "."):
		return "package core imports only the standard library"
	case slices.Contains(pure, from) && slices.Contains(impure, imported) && typesOnly[from] != imported:
		return "pure packages perform no I/O"
	case slices.Contains(commandLine, imported) && from != "cmd/rhumb":
		return "only cmd/rhumb knows the command line, so that a server can call every rule"
	case !local:
		return ""
	case layerOf(from) < 0:
		return "its top-level folder is not in the list of layers"
	case layerOf(to) > layerOf(from):
		return "a top-level folder imports only those before it: " + strings.Join(layers, ", ")
	case within(from, "regions") && within(to, "director/node"):
		return "the agent does not import the director's daemon"
	}
	return ""
}

// layerOf returns the index in layers of a package's top-level folder, or -1.
func layerOf(path string) int {
	return slices.IndexFunc(layers, func(tree string) bool { return within(path, tree) })
}

// within reports whether path is tree or a package below it.
func within(path, tree string) bool {
	return path == tree || strings.HasPrefix(path, tree+"/")
}

// CheckDocs reports packages without a package comment.
func CheckDocs(packages []Package) []string {
	var found []string
	for _, p := range packages {
		if p.Doc == "" && len(p.GoFiles) > 0 {
			found = append(found, violate(p.Path(), "has no package comment; add one"))
		}
	}
	return found
}
