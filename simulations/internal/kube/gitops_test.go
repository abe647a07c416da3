//go:build linux

package kube

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
)

const (
	gitGuide     = "A fleet from Git"
	fourthRegion = "us-west"
	// applyWithin is how long a synced commit may take to have its effect.
	applyWithin = 2 * time.Minute
)

// gitFleet is a fleet whose clusters sync from one values file.
type gitFleet struct {
	values   map[string]any
	clusters map[string]*cluster
	apps     map[string]*application
	issuers  []*certManager
	regions  []string // those with a release
	served   int64    // requests of the load
}

// TestGitOps installs the guide's fleet from rendered manifests, and changes it by commits. Any step after the installation
// can run without the others.
func TestGitOps(t *testing.T) {
	f := startGitFleet(t, append(slices.Clone(regions), fourthRegion))
	f.install(t)

	t.Run("default-deny", f.testDefaultDeny)
	for _, step := range []struct {
		name string
		test func(*testing.T)
	}{
		{"team", f.testTeam},
		{"remove-key", f.testRemoveKey},
		{"canary", f.testCanary},
		{"wrong-value", f.testWrongValue},
		{"renew", f.testRenew},
		{"drain", f.testDrain},
		{"add-region", f.testAddRegion},
		{"replace-director", f.testReplaceDirector},
	} {
		t.Run(step.name, func(t *testing.T) { f.underLoad(t, step.test, append(gatewayNames(), "route."+zone)...) })
	}
	// The redirector is lost with its load balancer, so this load has no client of it.
	t.Run("move-director", func(t *testing.T) { f.underLoad(t, f.testMoveDirector, zone) })
	t.Run("remove-region", func(t *testing.T) { f.underLoad(t, f.testRemoveRegion, zone, "route."+zone) })
	t.Run("bill", f.testBill)
}

// startGitFleet starts clusters that have what the guide asks for, but no release.
func startGitFleet(t *testing.T, names []string) *gitFleet {
	if *tools == "" {
		t.Skip("run make suite NAME=kube")
	}
	root, err := filepath.Abs("../../..")
	check(t, err)
	enterSandbox(t)
	sh(t, `cp -r "$1"/{deploy,simulations/internal/kube/testdata} .`, root)
	buildImage(t, current, *rhumb)
	clusters := startClusters(t, names)
	sh(t, `echo "nameserver $1" > resolv.conf; mount --bind resolv.conf /etc/resolv.conf`, clusters[0].gateway)
	f := &gitFleet{clusters: map[string]*cluster{}, apps: map[string]*application{}, regions: slices.Clone(names[:len(regions)])}
	for _, c := range clusters {
		sh(t, `kubectl config set-context $1 --namespace inference`, c.name)
		c.enforcePolicies()
		f.clusters[c.name], f.apps[c.name], f.issuers = c, &application{region: c.name}, append(f.issuers, c.startCertManager())
	}
	f.prepare(t)
	return f
}

// prepare runs the guide's commands for the issuer and the shared Secret, and reads its values file.
func (f *gitFleet) prepare(t *testing.T) {
	blocks := documented(t, gitGuide)
	everywhere := strings.Replace(blocks[1], strings.Join(regions, " "), strings.Join(slices.Sorted(maps.Keys(f.clusters)), " "), 1)
	run(t, blocks[0], everywhere, fmt.Sprintf("mkdir -p %s; echo $KEY > %[1]s/api.token; cp ca.crt %[1]s/tls-ca.crt\n", keys))
	for region := range f.clusters {
		sh(t, `kubectl --context $1 create namespace models; kubectl --context $1 create -f testdata/default-deny.yaml`, region)
		serveModel(t, region, "triton", model)
		serveModel(t, region, "vllm", "mistral")
	}
	token := strings.TrimSpace(sh(t, `cat $1/api.token`, keys))
	values := strings.Replace(blocksOf(t, "deploy/README.md", gitGuide, "yaml")[0], "HASH", hashOf(token), 1)
	check(t, yaml.Unmarshal([]byte(values), &f.values))
	f.set(t, "networkPolicy.egress", "true")
	f.add(t, "policy.keys", "{id: probe, sha256: "+hashOf(probeKey)+"}")
	f.add(t, "policy.keys", "{id: leaver, sha256: "+hashOf(leaverKey)+"}")
	delegation.Store(&[]string{"ns2.lb.example.com", directors[0]})
}

// install syncs the values file in all regions, and sends the guide's first request.
func (f *gitFleet) install(t *testing.T) {
	began, blocks := time.Now(), documented(t, gitGuide)
	f.commit(t, f.regions...)
	f.awaitHealthy(t)
	f.awaitAnswer(t, probeKey, model, completion(model), f.regions...)
	t.Logf("the fleet served %v after its first sync began:\n%s", time.Since(began).Round(time.Second), f.status(t))
	expectText(t, run(t, "KEY="+probeKey+"\n", blocks[len(blocks)-1]), `"choices"`)
}

// The tokens of the keys that are not the load's.
const probeKey, leaverKey, teamKey = "sk-probe-0123456789abcdef", "sk-leaver-0123456789abcdef", "sk-team-0123456789abcdef"

func hashOf(token string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(token))) }

func serveModel(t *testing.T, region, service, model string) {
	sh(t, `sed "s/NAME/$2/; s/MODEL/$3/" testdata/models.yaml | kubectl --context $1 create -f -`, region, service, model)
}

// edit replaces the value at a path by the result of change, which gets the old value and the parsed YAML. Nil removes it.
func (f *gitFleet) edit(t *testing.T, path, text string, change func(old, parsed any) any) {
	var parsed any
	check(t, yaml.Unmarshal([]byte(text), &parsed))
	parent, names := f.values, strings.Split(path, ".")
	last := names[len(names)-1]
	for _, name := range names[:len(names)-1] {
		if parent[name] == nil {
			parent[name] = map[string]any{}
		}
		parent = parent[name].(map[string]any)
	}
	if parent[last] = change(parent[last], parsed); parent[last] == nil {
		delete(parent, last)
	}
}

func (f *gitFleet) set(t *testing.T, path, text string) {
	f.edit(t, path, text, func(_, parsed any) any { return parsed })
}

func (f *gitFleet) add(t *testing.T, path, text string) {
	f.edit(t, path, text, func(old, parsed any) any { return append(old.([]any), parsed) })
}

// sync writes the values, and syncs the given clusters at the same time.
func (f *gitFleet) sync(t *testing.T, regions ...string) []error {
	text, err := yaml.Marshal(f.values)
	check(t, err)
	writeFile(t, "fleet.yaml", string(text))
	errs := make([]error, len(regions))
	var all sync.WaitGroup
	for i, region := range regions {
		all.Go(func() { errs[i] = f.apps[region].sync(t.Context(), "fleet.yaml") })
	}
	all.Wait()
	return errs
}

// commit is like sync, and ends the test if a sync fails.
func (f *gitFleet) commit(t *testing.T, regions ...string) {
	t.Helper()
	check(t, errors.Join(f.sync(t, regions...)...))
}

func (f *gitFleet) awaitHealthy(t *testing.T) {
	t.Helper()
	for _, region := range f.regions {
		check(t, f.apps[region].awaitHealthy(t.Context()))
	}
}

// underLoad runs a step under load. No request may fail, and no agent of a remaining region may be replaced.
func (f *gitFleet) underLoad(t *testing.T, step func(*testing.T), hosts ...string) {
	const listAgents = `kubectl --context $1 -n inference get pods -l app.kubernetes.io/name=rhumb-agent -o name`
	agents := map[string]string{}
	for _, region := range f.regions {
		agents[region] = sh(t, listAgents, region)
	}
	l := startLoad(t, 3, steadyTokens, hosts...)
	defer func() {
		l.finish(t)
		for _, n := range l.served {
			f.served += int64(n)
		}
	}()
	step(t)
	for _, region := range f.regions {
		if before, ran := agents[region]; ran && before != sh(t, listAgents, region) {
			t.Errorf("the agents of %s were replaced", region)
		}
	}
}

// completion is the text that a model generates for [gitFleet.awaitAnswer].
func completion(model string) string { return strings.Join(tritontest.Tokens(model, "Hello", 5), "") }

// awaitAnswer waits until six responses in a row from each region contain want. Six requests reach all of a region's agents.
func (f *gitFleet) awaitAnswer(t *testing.T, key, model, want string, regions ...string) {
	t.Helper()
	for _, region := range regions {
		awaitScript(t, applyWithin, `for _ in {1..6}; do
				response=$(curl -sSi -m 20 --http1.1 --cacert ca.crt -H "Authorization: Bearer $1" https://$2/v2/models/$3/generate \
					-d '{"text_input":"Hello","parameters":{"max_tokens":5}}')
				grep -qF -- "$4" <<< "$response" || { echo "$response"; exit 1; }
			done`, key, region+".route."+zone, model, want)
	}
}

// inDirector starts a command in the director that no step replaces.
const inDirector = "kubectl --context eu-west -n inference exec service/rhumb-ns2 -- rhumb "

func (f *gitFleet) status(t *testing.T) string { return sh(t, inDirector+"status || true") }

// awaitStatus waits until a line of rhumb status matches a pattern, or until none does.
func (f *gitFleet) awaitStatus(t *testing.T, matches bool, pattern string) {
	t.Helper()
	awaitScript(t, applyWithin, inDirector+`status > status || true; cat status; grep -q $3 status
		if grep -qiE -- "$2" status; then $1; else ! $1; fi`, fmt.Sprint(matches), pattern, f.regions[0])
}

// awaitAddresses waits until a name's addresses pass a test.
func awaitAddresses(t *testing.T, name string, areRight func([]string) bool) {
	t.Helper()
	await(t, applyWithin, func() error {
		addrs, err := net.DefaultResolver.LookupHost(t.Context(), name)
		if slices.Sort(addrs); err == nil && !areRight(addrs) {
			return fmt.Errorf("%s has the addresses %v", name, addrs)
		}
		return err
	})
}

// testDefaultDeny checks that the policies are enforced: an agent reaches its director's gossip port, but not the admin port.
func (f *gitFleet) testDefaultDeny(t *testing.T) {
	sh(t, `address() { kubectl --context us-east -n inference get pods -l app.kubernetes.io/name=$1 -o jsonpath='{.items[0].status.podIP}'; }
		agent=$(address rhumb-agent) director=$(address rhumb-director)
		reaches() { nsenter --net=/run/netns/$agent timeout 5 bash -c ": > /dev/tcp/$director/$1"; }
		reaches 7946
		! reaches 8088`)
}

func (f *gitFleet) testTeam(t *testing.T) {
	f.add(t, "policy.teams", "{name: support, limits: {budget: 0.2}}")
	f.add(t, "policy.prices", "{model: mistral, input: 1, output: 1000}") // the budget buys about 40 requests
	f.add(t, "policy.keys", "{id: helpdesk, team: support, sha256: "+hashOf(teamKey)+"}")
	f.commit(t, f.regions...)
	f.awaitStatus(t, false, "different key sets")
	f.awaitAnswer(t, teamKey, "mistral", completion("mistral"), f.regions...)
	// A number of requests spends the budget, however long they take.
	sh(t, `for _ in {1..40}; do curl -sS -m 20 --cacert ca.crt -H "Authorization: Bearer $1" "https://$2/v2/models/mistral/generate" \
		-d '{"text_input":"Hello","parameters":{"max_tokens":5}}'; done`, teamKey, zone)
	f.awaitAnswer(t, teamKey, "mistral", "budget", f.regions...)
}

// testRemoveKey leaves one cluster a commit behind.
func (f *gitFleet) testRemoveKey(t *testing.T) {
	synced, lagging := f.regions[:2], f.regions[2]
	f.edit(t, "policy.keys", "", func(old, _ any) any {
		return slices.DeleteFunc(old.([]any), func(key any) bool { return key.(map[string]any)["id"] == "leaver" })
	})
	f.commit(t, synced...)
	f.awaitAnswer(t, leaverKey, model, "HTTP/1.1 401", synced...)
	f.awaitStatus(t, true, "different key sets.* at "+lagging)
	t.Logf("while %s lags:\n%s", lagging, f.status(t))
	f.awaitAnswer(t, leaverKey, model, completion(model), lagging)
	f.awaitAnswer(t, leaverKey, model, "HTTP/1.1 401", synced...)
	f.commit(t, lagging)
	f.awaitAnswer(t, leaverKey, model, "HTTP/1.1 401", lagging)
	f.awaitStatus(t, false, "different key sets")
}

// testCanary adds a model, and then moves a name to it.
func (f *gitFleet) testCanary(t *testing.T) {
	const next = "llama-next"
	for region := range f.clusters {
		serveModel(t, region, "next", next)
	}
	f.add(t, "agent.config.agent.discovery", "{type: kubernetes, name: next, namespace: models}")
	f.set(t, "policy.routes", "[{name: chat, split: [{model: llama, weight: 100}, {model: llama-next, weight: 0}]}]")
	f.commit(t, f.regions...)
	f.awaitAnswer(t, probeKey, next, completion(next), f.regions...)
	f.awaitAnswer(t, probeKey, "chat", completion(model), f.regions[0])
	f.set(t, "policy.routes", "[{name: chat, split: [{model: llama, weight: 0}, {model: llama-next, weight: 100}]}]")
	f.commit(t, f.regions...)
	f.awaitAnswer(t, probeKey, "chat", completion(next), f.regions...)
}

func (f *gitFleet) testWrongValue(t *testing.T) {
	const list = `for region; do
			kubectl --context $region -n inference get configmaps,deployments,statefulsets,certificates -l 'app.kubernetes.io/name!=rhumb-verify' \
				-o jsonpath='{range .items[*]}{.metadata.name} {.metadata.generation} {.data}{end}'
		done`
	before := sh(t, list, f.regions...)
	f.set(t, "agent.config.agent.models", "[{name: llama, queue_wait: 30}]")
	defer f.set(t, "agent.config.agent.models", "null")
	for _, err := range f.sync(t, f.regions...) {
		if err == nil || !strings.Contains(err.Error(), "a hook failed") {
			t.Errorf("the sync ended with %v", err)
		}
	}
	expectText(t, sh(t, "cat logs/jobs.log"), "queue_wait")
	if sh(t, list, f.regions...) != before {
		t.Error("the failed sync has changed objects")
	}
}

// testRenew renews one cluster's certificates after another, so that the fleet runs with old and new ones.
func (f *gitFleet) testRenew(t *testing.T) {
	for i, region := range regions {
		pods := sh(t, `kubectl --context $1 -n inference get pods -l 'app.kubernetes.io/name in (rhumb-agent, rhumb-director)' -o jsonpath='{.items[*].metadata.name}'`, region)
		f.issuers[i].renewals.Add(1)
		for pod := range strings.FieldsSeq(pods) {
			awaitScript(t, applyWithin, `grep -q '"certificate renewed"' logs/$1.$2.log`, region, pod)
		}
	}
	f.awaitStatus(t, false, "lost|stale|does not respond|refused")
}

// testDrain drains the region to which the zone's name leads.
func (f *gitFleet) testDrain(t *testing.T) {
	region := strings.TrimSpace(sh(t, `curl -fsS --cacert ca.crt -o /dev/null -w '%header{rhumb-region}' https://$1/v2/health/live`, zone))
	own, err := net.DefaultResolver.LookupHost(t.Context(), region+".route."+zone)
	check(t, err)
	f.set(t, "regions."+region+".draining", "true")
	f.commit(t, f.regions...)
	f.awaitStatus(t, true, region+".*drain")
	awaitAddresses(t, zone, func(addrs []string) bool { return !slices.Contains(addrs, own[0]) })
	f.set(t, "regions."+region+".draining", "null")
	f.commit(t, f.regions...)
	f.awaitStatus(t, false, "drain")
	awaitAddresses(t, zone, func(addrs []string) bool { return slices.Contains(addrs, own[0]) })
}

func (f *gitFleet) testAddRegion(t *testing.T) {
	f.set(t, "regions."+fourthRegion, "{location: aws/us-west-2, host: us-west.lb.example.com}")
	f.regions = append(f.regions, fourthRegion)
	f.commit(t, f.regions...)
	f.awaitHealthy(t)
	f.awaitAnswer(t, probeKey, model, completion(model), fourthRegion)
}

func (f *gitFleet) testReplaceDirector(t *testing.T) {
	const address = "192.0.2.3"
	f.set(t, "directors.ns1", "null")
	f.set(t, "directors.ns3", "{region: us-east, address: "+address+"}")
	f.commit(t, f.regions...)
	f.awaitHealthy(t)
	await(t, applyWithin, func() error {
		if !answers(address) {
			return errors.New("the new director does not answer")
		}
		return nil
	})
	delegation.Store(&[]string{address, "ns2.lb.example.com"})
	awaitAddresses(t, "route."+zone, func(addrs []string) bool { return len(addrs) == 2 && addrs[0] == address })
	f.awaitStatus(t, false, "ns1")
}

func (f *gitFleet) testRemoveRegion(t *testing.T) {
	const region = "ap-northeast"
	f.set(t, "regions."+region+".draining", "true")
	f.commit(t, f.regions...)
	f.awaitStatus(t, true, region+".*drain")
	f.set(t, "regions."+region, "null")
	f.regions = slices.DeleteFunc(f.regions, func(r string) bool { return r == region })
	f.commit(t, f.regions...)
	check(t, f.apps[region].prune(t.Context(), nil))
	status := f.status(t)
	if strings.Contains(status, "critical") || strings.Contains(status, "lost") {
		t.Errorf("the removed region raises an alarm:\n%s", status)
	}
}

// testMoveDirector recreates the load balancer of the director that has a host name.
func (f *gitFleet) testMoveDirector(t *testing.T) {
	const host = "ns2.lb.example.com"
	before := addressOf(host)
	others := slices.DeleteFunc(slices.Clone(*delegation.Load()), func(server string) bool { return server == host })
	delegation.Store(new(append(others, host))) // a real resolver would soon prefer the other director too
	sh(t, `kubectl --context eu-west -n inference delete service rhumb-ns2-public`)
	f.commit(t, "eu-west")
	awaitAddresses(t, host, func(addrs []string) bool { return addrs[0] != before })
	awaitScript(t, applyWithin, `grep '"gossip started"' logs/eu-west.*ns2-0.log | grep -qF "$1:7946"`, addressOf(host))
	awaitAddresses(t, "route."+zone, func(addrs []string) bool { return len(addrs) == 2 && slices.Contains(addrs, addressOf(host)) })
	f.awaitStatus(t, false, "lost|stale|does not respond")
}

// testBill checks that no renewal, replaced director or removed region has lost a request.
func (f *gitFleet) testBill(t *testing.T) {
	await(t, applyWithin, func() error {
		if _, err := runScript(t.Context(), inDirector+"usage --since 1d --key search --by key --strict -o json > bill.json"); err != nil {
			return err
		}
		text, err := os.ReadFile("bill.json")
		var report usage.Report
		if err = errors.Join(err, json.Unmarshal(text, &report)); err != nil {
			return err
		}
		var billed int64
		for _, row := range report.Rows {
			billed += row.Requests
		}
		if billed != f.served {
			return fmt.Errorf("the bill has %d requests, want %d", billed, f.served)
		}
		return nil
	})
	t.Logf("the bill has all %d requests. The fleet ends as:\n%s", f.served, f.status(t))
}
