package main

import (
	"cmp"
	"fmt"
	"net/netip"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/dnsserver/delegation"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
	"github.com/rhumb-lb/rhumb/internal/text/shell"
)

// initResult is the output of rhumb init.
type initResult struct {
	*scaffold.Result
	Dir string `json:"directory"`

	removed  []string // regions and directors that this run removed
	inviting bool     // the invitations follow
	moved    []move
}

func (r initResult) path(name string) string { return shell.Word(filepath.Join(r.Dir, name)) }

// String summarizes the changes and lists the next steps.
func (r initResult) String() string {
	var b strings.Builder
	b.WriteString(formatWarnings(r.Warnings))
	fmt.Fprintf(&b, "files written to %s: %d\n", r.Dir, len(r.Written))
	for _, name := range r.Edited {
		fmt.Fprintf(&b, "kept your edits in %s\n", r.path(name))
	}
	for _, name := range r.unusedPaths() {
		fmt.Fprintf(&b, "no longer used: %s\n", r.path(name))
	}
	if len(r.removed) > 0 {
		fmt.Fprintf(&b, "\nStop what you removed, and run rhumb retire for %s, or directors report it as lost.\n", strings.Join(r.removed, " and "))
	}
	if len(r.Conflicts) > 0 {
		return strings.TrimSuffix(b.String(), "\n")
	}
	if len(r.moved) > 0 && r.Spec.Deploy == scaffold.DeployJoin {
		r.moveSteps(&b)
		return strings.TrimSuffix(b.String(), "\n")
	}
	fmt.Fprintf(&b, "\nAdd the records in %s to the parent zone. Once the fleet runs, save it with rhumb backup.\n", r.path("dns"))
	if r.Spec.Prometheus {
		fmt.Fprintf(&b, "For metrics, give Prometheus the directory %s, and let it reach the machines' ports 9088 and 9089.\n", r.path(scaffold.PrometheusDir))
	}
	switch r.Spec.Deploy {
	case scaffold.DeployJoin:
		r.joinSteps(&b)
	case scaffold.DeployCopy:
		r.copySteps(&b)
	default:
		r.helmSteps(&b)
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// unusedPaths returns the unused files, with a removed member's directories in place of the files in them.
func (r initResult) unusedPaths() []string {
	paths := mapSlice(r.Unused, func(file string) string {
		for dir := path.Dir(file); dir != "."; dir = path.Dir(dir) {
			if slices.Contains(r.removed, path.Base(dir)) {
				return dir
			}
		}
		return file
	})
	return slices.Compact(paths)
}

func (r initResult) joinSteps(b *strings.Builder) {
	if !home.IsAbsent(filepath.Join(r.Dir, scaffold.TokenFile)) {
		fmt.Fprintf(b, "The first API key is in %s.\n", r.path(scaffold.TokenFile))
	}
	if r.inviting {
		b.WriteString("\n")
		return
	}
	command := "rhumb invite"
	if r.Dir != home.DefaultFleetDir {
		command += " --dir " + r.path("")
	}
	fmt.Fprintf(b, "Invite the machines that have not joined, or name machines to give them changes:\n  %s\n", command)
}

func (r initResult) copySteps(b *strings.Builder) {
	b.WriteString("List each region's inference servers in its pods.yaml. Copy each directory to /etc/rhumb on its machine, and start the services:\n")
	for _, m := range r.Spec.Machines() {
		fmt.Fprintf(b, "  %s to %s: systemctl enable --now rhumb-%s\n", r.path(scaffold.MachineDir(m)), m.Host(), strings.Join(m.Daemons(), " rhumb-"))
	}
	r.testSteps(b, "ssh -fNL 8088:127.0.0.1:8088 "+r.Spec.Directors[0].Where()+"    # unless the director runs here")
}

func (r initResult) helmSteps(b *strings.Builder) {
	b.WriteString("Install each new cluster and upgrade each changed one, with its context name and any values files of your own:\n")
	image := ""
	if r.Spec.Image == "" {
		image = " --set image.repository=REGISTRY/rhumb"
	}
	for _, name := range r.Spec.Releases() {
		fmt.Fprintf(b, "  helm upgrade --install rhumb deploy/chart --kube-context %s -n %s --create-namespace -f %s -f %s%s\n",
			name, r.Spec.Namespace, r.path(name+"/values.yaml"), r.path(name+"/secrets.yaml"), image)
	}
	d := r.Spec.Directors[0]
	cluster := cmp.Or(d.Region, d.Name)
	r.testSteps(b, fmt.Sprintf("kubectl --context %s -n %s port-forward service/rhumb-%s-admin 8088 &", cluster, r.Spec.Namespace, d.Name))
	if r.Spec.Deploy == "" {
		b.WriteString("For machines without Kubernetes, add --deploy join or --deploy copy.\n")
	}
}

// testSteps lists the checks. tunnel is the command that brings a director's admin API to this machine.
func (r initResult) testSteps(b *strings.Builder, tunnel string) {
	check := "rhumb check fleet --dir " + r.path("") + " --wait 5m"
	if len(r.Spec.Models) == 0 {
		check += " --model MODEL"
	}
	fmt.Fprintf(b, "Test the fleet:\n  %s\n  %s\n  rhumb status\n", check, tunnel)
}

// warnOfOlderDirectors names the directors that do not know a name server which was just added.
func warnOfOlderDirectors(before, after *scaffold.Spec) []string {
	var older, added []string
	for _, d := range after.Directors {
		if before.HasMember(d.Name) {
			older = append(older, d.Name)
		} else {
			added = append(added, d.Name)
		}
	}
	if len(older) == 0 || len(added) == 0 {
		return nil
	}
	remedy := "update their files or clusters"
	if after.Deploy == scaffold.DeployJoin {
		remedy = "run rhumb invite " + strings.Join(older, " ") + ", and join again there"
	}
	return []string{fmt.Sprintf("the other directors do not know the name server %s yet; before you change the delegation, %s", mark.List(added), remedy)}
}

// move is a machine whose addresses have changed, with the parent zone's records that change too.
type move struct {
	machine     string
	add, remove []string
}

func findMoves(before, after *scaffold.Spec) (all []move) {
	for _, now := range after.Machines() {
		for _, was := range before.Machines() {
			if was.Name() != now.Name() {
				continue
			}
			old, current := glueOf(before.Zone, was.Director), glueOf(after.Zone, now.Director)
			hasMoved := was.Region != nil && now.Region != nil && !slices.Equal(was.Region.Addresses, now.Region.Addresses)
			if hasMoved || len(old) > 0 && len(current) > 0 && !slices.Equal(was.Director.Addresses, now.Director.Addresses) {
				all = append(all, move{now.Name(), without(current, old), without(old, current)})
			}
		}
	}
	return all
}

func without(all, others []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return slices.Contains(others, s) })
}

// glueOf returns the parent zone's address records for a director, which may be nil.
func glueOf(zone string, d *scaffold.Director) []string {
	if d == nil {
		return nil
	}
	return mapSlice(d.Addresses, func(a netip.Addr) string { return delegation.Glue(d.Name+"."+zone+".", a) })
}

// moveSteps lists what is left to do for the machines that have moved. Resolvers get a new address only once it answers.
func (r initResult) moveSteps(b *strings.Builder) {
	for _, m := range r.moved {
		join := "Run rhumb invite " + m.machine + " here, and join again there."
		if r.inviting {
			join = "Join it again, with the line below."
		}
		steps := []string{"Give the machine its new address. " + join + " Then restart Rhumb on it."}
		if len(m.add) > 0 {
			steps = append(steps, "Add at the parent zone:\n       "+strings.Join(m.add, "\n       "))
		}
		if len(m.remove) > 0 {
			steps = append(steps, "Remove at the parent zone:\n       "+strings.Join(m.remove, "\n       "))
		}
		steps = append(steps, "Run rhumb check delegation "+r.Spec.Zone+".")
		fmt.Fprintf(b, "\n%s has a new address. The other machines need no join and no restart. In this order:\n", m.machine)
		for i, step := range steps {
			fmt.Fprintf(b, "  %d. %s\n", i+1, step)
		}
	}
	if r.Spec.Prometheus {
		fmt.Fprintf(b, "If Prometheus scrapes the fleet, give it %s again.\n", r.path(scaffold.PrometheusDir))
	}
	if r.inviting {
		b.WriteString("\n")
	}
}
