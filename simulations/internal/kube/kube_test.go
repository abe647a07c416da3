//go:build linux

package kube

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/demo/client"
)

// These describe the fleet in the quick start of deploy/init.md.
const (
	zone  = "inference.example.com"
	model = "llama"
	keys  = "fleet/keys"
)

var (
	regions   = []string{"us-east", "eu-west", "ap-northeast"}
	directors = []string{"192.0.2.1", "198.51.100.1"}
)

// The image tags of the previous release and of the binary under test.
const previous, current = "previous", "latest"

const parts = `
Real: in each of three clusters etcd, the API server, the controller manager and kube-proxy; kubectl, Helm,
      Prometheus, and Rhumb's agents and directors.
Stand-ins: the scheduler, the kubelet and the container runtime, cluster DNS, cloud load balancers, prometheus-adapter,
      the Prometheus Operator, Triton (rhumb pod), and the definitions of custom resources.`

// TestKubernetes installs a fleet and then operates it. Any step after the installation can run without the others.
func TestKubernetes(t *testing.T) {
	if *tools == "" {
		t.Skip("run make suite NAME=kube")
	}
	t.Log(parts)
	deploy, err := filepath.Abs("../../../deploy")
	check(t, err)
	enterSandbox(t)
	sh(t, `cp -r "$1" .`, deploy)
	buildImage(t, current, *rhumb)
	buildImage(t, previous, filepath.Join(*tools, "release", "rhumb"))
	clusters := startClusters(t, regions)
	// The test's clients and commands resolve names as the first cluster's pods do.
	sh(t, `echo "nameserver $1" > resolv.conf; mount --bind resolv.conf /etc/resolv.conf`, clusters[0].gateway)

	install(t)
	monitor := startPrometheus(t, "9090", clusters, "deploy/alerts/*.yaml")
	adapterSource := startPrometheus(t, "9091", clusters[:1])
	clusters[0].startAdapter(t, adapterSource)
	awaitDaemons(t, monitor)

	t.Run("dry-run", func(t *testing.T) { testDryRun(t, clusters[2]) })
	t.Run("quiet", func(t *testing.T) { testQuiet(t, monitor) })
	t.Run("usage", func(t *testing.T) { testUsage(t, monitor) })
	t.Run("mistyped-tag", func(t *testing.T) { testMistypedTag(t, monitor) })
	t.Run("upgrade", func(t *testing.T) { testUpgrade(t, monitor) })
	t.Run("director-restart", testDirectorRestart)
	t.Run("renew-and-rotate", func(t *testing.T) { testRenewAndRotate(t, monitor) })
	t.Run("failover", func(t *testing.T) { testFailover(t, monitor, clusters[0], clusters[1], clusters[2]) })
	t.Run("autoscale", func(t *testing.T) { testAutoscale(t, clusters[0]) })
	t.Run("lost-region", func(t *testing.T) { testLostRegion(t, monitor, clusters[2]) })
}

// documented returns the shell blocks under a heading of deploy/README.md or deploy/init.md.
func documented(t *testing.T, heading string) []string {
	t.Helper()
	return blocksOf(t, strings.TrimSpace(sh(t, `grep -lxF "## $1" deploy/README.md deploy/init.md`, heading)), heading, "sh")
}

// blocksOf returns the blocks of one language under a heading of a page.
func blocksOf(t *testing.T, page, heading, language string) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile(page)
	check(t, err)
	_, section, _ := strings.Cut(string(text), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, match[1])
	}
	if len(blocks) == 0 {
		t.Fatalf("%s has no commands under the heading %q", page, heading)
	}
	return blocks
}

// run runs commands as a user would, and appends them and their output to logs/commands.log.
func run(t *testing.T, commands ...string) string {
	t.Helper()
	script := strings.Join(commands, "")
	out, err := runScript(t.Context(), `trap 'kill $(jobs -p) 2>/dev/null || true' EXIT`+"\n"+script)
	sh(t, `printf '%s\n' "$@" >> logs/commands.log`, script, out)
	check(t, err)
	return out
}

// provideInferencePods starts the pods that the quick start assumes.
func provideInferencePods(t *testing.T) {
	for _, region := range regions {
		sh(t, `kubectl="kubectl --context $1 -n inference"
			$kubectl create namespace inference
			$kubectl create -f deploy/manifests/triton.yaml
			$kubectl scale deployment triton-llama --replicas 2`, region)
	}
}

// install follows the quick start.
func install(t *testing.T) {
	provideInferencePods(t)
	began := time.Now()
	out := run(t, documented(t, "Three regions")...)
	t.Logf("the quick start took %v and ended with:\n%s", time.Since(began).Round(time.Second), lastLines(out, 8))
	out = run(t, documented(t, "First request")...)
	if !strings.Contains(out, `"choices"`) {
		t.Fatalf("the first request returned no completion: %s", out)
	}
}

func lastLines(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// awaitDaemons waits until Prometheus scrapes two agents per region and all directors, and no daemon that is stopping.
func awaitDaemons(t *testing.T, monitor prometheus) {
	t.Helper()
	monitor.await(t, 3*time.Minute, fmt.Sprintf(`sum(up) == %d and count(up) == %[1]d`, 2*len(regions)+len(directors)))
}

// gatewayNames returns the names that resolve to gateways: the zone's and each region's.
func gatewayNames() []string {
	names := []string{zone}
	for _, region := range regions {
		names = append(names, region+".route."+zone)
	}
	return names
}

// steadyTokens is the length of the steady load's responses.
const steadyTokens = 10

// startSteadyLoad starts clients of the gateways and of the redirector.
func startSteadyLoad(t *testing.T) *load {
	return startLoad(t, 3, steadyTokens, append(gatewayNames(), "route."+zone)...)
}

// testDryRun has the API server validate and admit the chart's variants and the plain manifests. Pod Security only
// warns about a Deployment, so warnings are errors.
func testDryRun(t *testing.T, c *cluster) {
	c.defineResources(t,
		"Certificate.cert-manager.io/v1", "Issuer.cert-manager.io/v1", "PodMonitor.monitoring.coreos.com/v1",
		"Gateway.gateway.networking.k8s.io/v1", "HTTPRoute.gateway.networking.k8s.io/v1", "ScaledObject.keda.sh/v1alpha1",
	)
	sh(t, `kubectl --context $1 create namespace dry-run`, c.name)

	submit := " | kubectl --context " + c.name + " create -n dry-run --dry-run=server --validate=strict --warnings-as-errors -f -"
	const render = `helm template rhumb deploy/chart -n dry-run -f fleet/us-east/values.yaml -f fleet/us-east/secrets.yaml `
	_, err := runScript(t.Context(), render+"--set agent.podSpec.hostPID=true"+submit)
	if err == nil || !strings.Contains(err.Error(), `PodSecurity "restricted`) {
		t.Fatalf("Pod Security did not object to a pod with hostPID: %v", err)
	}
	sources := []string{render, render + "--set triton.enabled=true,check.enabled=true,expose.nodePort.enabled=true"}
	for _, name := range strings.Fields(sh(t, `ls deploy/chart/examples/*.yaml`)) {
		sources = append(sources, render+"-f "+name)
	}
	for _, name := range strings.Fields(sh(t, `ls deploy/manifests/*.yaml`)) {
		sources = append(sources, `sed 's/namespace: inference/namespace: dry-run/' `+name)
	}
	for _, source := range sources {
		if _, err := runScript(t.Context(), source+submit); err != nil {
			t.Error(err)
		}
	}
	t.Logf("submitted %d variants and manifests", len(sources))
}

// testQuiet checks that a healthy fleet under light load raises no alert and fills the dashboards.
func testQuiet(t *testing.T, monitor prometheus) {
	began, load := time.Now(), startSteadyLoad(t)
	client.Pause(t.Context(), *quiet)
	monitor.checkRules(t)
	if alerts := monitor.firedSince(t, began); len(alerts) > 0 {
		t.Errorf("alerts on a healthy fleet: %v", alerts)
	}
	// Some rules wait longer than the test does, so an alert that stays pending is an error too.
	// The capacity of these pods really is unproven, because a light load never fills them.
	const pendingFor = `time() - ALERTS_FOR_STATE{alertname!="RhumbFailoverUnproven"} > %v`
	if pending, err := monitor.query(t.Context(), fmt.Sprintf(pendingFor, quiet.Seconds()/2)); err != nil || len(pending) > 0 {
		t.Errorf("alerts pending for half of the time: %v (error: %v)", pending, err)
	}
	queries := dashboardQueries(t, regions[0])
	for _, query := range queries {
		if samples, err := monitor.query(t.Context(), query); err != nil || len(samples) == 0 {
			t.Errorf("no data for the dashboard query %s (error: %v)", query, err)
		}
	}
	t.Logf("watched the alerts for %v and ran %d dashboard queries", *quiet, len(queries))
	load.finish(t, regions...)
}

// testUpgrade puts the fleet on the previous release's chart and image, and then upgrades it under load.
func testUpgrade(t *testing.T, monitor prometheus) {
	const listClaims = `kubectl --context us-east -n inference get pvc -o jsonpath='{..uid}'
		kubectl --context us-east -n inference get pods -l app.kubernetes.io/name=rhumb-director -o jsonpath='{..claimName}'`
	sh(t, `for region in "${@:3}"; do
			helm upgrade rhumb "$2" --kube-context $region -n inference --wait --reset-then-reuse-values --set image.tag=$1
		done`, append([]string{previous, filepath.Join(*tools, "previous-chart")}, regions...)...)
	run(t, "rhumb check fleet --wait 2m\n")
	before := sh(t, listClaims)

	load := startSteadyLoad(t)
	run(t, strings.Replace(documented(t, "Upgrade")[0], "NEW_VERSION", current, 1))
	awaitDaemons(t, monitor)
	load.finish(t, regions...)
	if after := sh(t, listClaims); after != before {
		t.Errorf("the claims have changed from %s to %s", before, after)
	}
}

// testDirectorRestart replaces the directors one at a time under load, as the next upgrade will.
func testDirectorRestart(t *testing.T) {
	load := startSteadyLoad(t)
	for _, region := range regions[:len(directors)] {
		sh(t, `kubectl --context $1 -n inference rollout restart statefulset
			kubectl --context $1 -n inference rollout status statefulset --timeout 3m`, region)
		run(t, "rhumb check fleet --wait 2m\n")
	}
	load.finish(t, regions...)
}

// A user would see kubectl report that it is forwarding before typing the next command.
const awaitForward = "timeout 60 sh -c 'until curl -sk -o /dev/null https://127.0.0.1:8088/healthz; do sleep 1; done'\n"

const (
	memberExpiry = `rhumb_certificate_expiry_timestamp_seconds{certificate="member"}`
	// A renewed certificate expires with the CA, as the old one did, so only the start of its validity shows that it is new.
	memberValidFrom = memberExpiry + ` - rhumb_certificate_lifetime_seconds{certificate="member"}`
)

// testRenewAndRotate replaces all fleet certificates and the gossip key under load.
func testRenewAndRotate(t *testing.T, monitor prometheus) {
	awaitDaemons(t, monitor)
	const listPods = `for region; do kubectl --context $region -n inference get pods -o jsonpath='{..uid}'; done`
	pods, oldKey := sh(t, listPods, regions...), sh(t, `cat $1/gossip.key`, keys)
	validFrom, err := monitor.query(t.Context(), "max("+memberValidFrom+")")
	if err != nil || len(validFrom) == 0 {
		t.Fatalf("no data for %s (error: %v)", memberValidFrom, err)
	}
	began, load := time.Now(), startSteadyLoad(t)
	blocks := documented(t, "Renew and rotate")
	run(t, blocks[0], awaitForward, blocks[1])

	monitor.await(t, time.Minute, fmt.Sprintf(`count(%s > %s) == count(up)`, memberValidFrom, validFrom[0].value()))
	newKey := sh(t, `cat $1/gossip.key`, keys)
	if strings.Contains(newKey, lastLines(oldKey, 1)) {
		t.Error("gossip.key still holds the old key")
	}
	for _, region := range regions {
		sh(t, `kubectl --context $1 -n inference get secret rhumb-gossip -o jsonpath='{.data.gossip\.key}' | base64 -d | cmp - $2/gossip.key`, region, keys)
	}
	if sh(t, listPods, regions...) != pods {
		t.Error("pods were replaced")
	}
	run(t, "rhumb check fleet\n")
	load.finish(t, regions...)
	if alerts := monitor.firedSince(t, began); len(alerts) > 0 {
		t.Errorf("alerts during the renewal and the rotation: %v", alerts)
	}
}

// testLostRegion checks that the loss of a region raises its alert and no other, and that its clients are served elsewhere.
func testLostRegion(t *testing.T, monitor prometheus, c *cluster) {
	began := time.Now()
	c.disconnect(t)
	monitor.await(t, 3*time.Minute, fmt.Sprintf(`ALERTS{alertname="RhumbRegionLost", alertstate="firing", region=%q}`, c.name))
	t.Logf("RhumbRegionLost fired after %v", time.Since(began).Round(time.Second))
	load := startLoad(t, 3, steadyTokens, zone, "route."+zone)
	client.Pause(t.Context(), 20*time.Second)
	load.finish(t)
	if alerts := monitor.firedSince(t, began); len(alerts) != 1 {
		t.Errorf("got the alerts %v, want only RhumbRegionLost for %s", alerts, c.name)
	}
}
