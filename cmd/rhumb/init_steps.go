package main

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
	"github.com/rhumb-lb/rhumb/internal/text/shell"
)

// initResult is the output of rhumb init.
type initResult struct {
	*scaffold.Result
	Dir string `json:"directory"`

	removed  []string // regions and directors that this run removed
	inviting bool     // the invitations follow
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
	fmt.Fprintf(&b, "\nAdd the records in %s to the parent zone. Once the fleet runs, save it with rhumb backup.\n", r.path("dns"))
	if r.Spec.Prometheus {
		fmt.Fprintf(&b, "Give Prometheus the directory %s, and let it reach the machines' ports 9088 and 9089.\n", r.path(scaffold.PrometheusDir))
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
	r.testSteps(b, "ssh -fNL 8088:127.0.0.1:8088 "+r.Spec.Directors[0].Addresses[0].String()+"    # unless the director runs here")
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
