//go:build linux

package kube

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// TestPreviousFleetByHelm upgrades a fleet that the previous release's rhumb init, chart and image have made.
func TestPreviousFleetByHelm(t *testing.T) {
	testPreviousFleet(t, func(install string) string { return install }, func() {
		run(t, strings.Replace(documented(t, "Upgrade")[0], "NEW_VERSION", current, 1))
	})
}

// TestPreviousFleetByManifests does the same for a fleet whose clusters get only rendered manifests.
func TestPreviousFleetByManifests(t *testing.T) {
	helmInstall := regexp.MustCompile(`helm install (rhumb \S+) --kube-context (\S+) -n inference --create-namespace \\\n(.*)`)
	testPreviousFleet(t, func(install string) string {
		return helmInstall.ReplaceAllString(install, "helm template $1 -n inference $3 | kubectl --context $2 apply --server-side -f -")
	}, func() {
		for _, region := range regions {
			values := "-f fleet/" + region + "/values.yaml -f fleet/" + region + "/secrets.yaml --set image.tag=" + current
			run(t, "kubectl config use-context "+region+"\n",
				strings.Replace(documented(t, "Change the fleet")[0], "-f fleet.yaml --set region=us-east", values, 1),
				"for workload in $(kubectl -n inference get deployments,statefulsets -o name); do kubectl -n inference rollout status $workload --timeout 5m; done\n")
		}
	})
}

// testPreviousFleet installs the previous release with the guide's commands, as adapt rewrites them, and upgrades it under load.
func testPreviousFleet(t *testing.T, adapt func(install string) string, upgrade func()) {
	if *tools == "" {
		t.Skip("run make suite NAME=kube")
	}
	deploy, err := filepath.Abs("../../../deploy")
	check(t, err)
	enterSandbox(t)
	sh(t, `cp -r "$1" .`, deploy)
	released := filepath.Join(*tools, "release")
	buildImage(t, current, *rhumb)
	buildImage(t, previous, filepath.Join(released, "rhumb"))
	clusters := startClusters(t, regions)
	sh(t, `echo "nameserver $1" > resolv.conf; mount --bind resolv.conf /etc/resolv.conf`, clusters[0].gateway)
	provideInferencePods(t)
	ofPrevious := strings.NewReplacer("deploy/chart", filepath.Join(*tools, "previous-chart"), "rhumb:"+current, "rhumb:"+previous)
	run(t, "PATH="+released+":$PATH\n", adapt(ofPrevious.Replace(documented(t, "Three regions")[0])))

	const listKept = `for region; do kubectl --context $region -n inference get pvc,services -o jsonpath='{..uid} '; done`
	before, load := strings.Fields(sh(t, listKept, regions...)), startSteadyLoad(t)
	upgrade()
	for _, region := range regions {
		awaitScript(t, 3*time.Minute, `images=$(kubectl --context $1 -n inference get pods -l 'app.kubernetes.io/name in (rhumb-agent, rhumb-director)' -o jsonpath='{..image}')
			[[ $images == *:$2* && $images != *:$3* ]]`, region, current, previous)
	}
	load.finish(t, regions...)
	run(t, "rhumb check fleet --wait 2m\n")
	after := sh(t, listKept, regions...)
	for _, uid := range before {
		if !strings.Contains(after, uid) {
			t.Errorf("the volume or Service %s was replaced", uid)
		}
	}
}
