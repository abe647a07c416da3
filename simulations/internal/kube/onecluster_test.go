//go:build linux

package kube

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
)

const (
	rhumbInPod     = "kubectl -n inference exec service/rhumb-ns1 -- rhumb "
	upgradeRelease = "helm upgrade rhumb deploy/chart -n inference --wait --reset-then-reuse-values "
	awaitGateway   = "timeout 60 sh -c 'until curl -s -o /dev/null localhost:8400; do sleep 1; done'\n"
)

// oneCluster is a release without a zone, and its clients.
type oneCluster struct {
	address         string
	steady, revoked echoClient
	served          int64 // requests of steady
}

// TestOneCluster follows the guides for one cluster with real Triton servers. It needs a sandbox of its own.
func TestOneCluster(t *testing.T) {
	if *triton == "" {
		t.Skip("run make suite NAME=kube")
	}
	startTritonCluster(t)
	followGuides(t)
	o := &oneCluster{address: sh(t, `kubectl -n inference get service triton-inference -o jsonpath='{.spec.clusterIP}:8000'`)}
	o.steady = o.createKey(t, "steady")
	o.revoked = o.createKey(t, "revoked")
	run(t, rhumbInPod+"keys revoke revoked\n")
	echoClient{address: o.address}.expectRefusal(t, "401")

	t.Run("limits", o.testLimits)
	t.Run("apply", o.testApply)
	t.Run("rollout", o.testRollout)
	t.Run("no-pods", o.testNoPods)
	t.Run("kserve", o.testKServe)
	t.Run("partial-demand", testPartialDemand)
	t.Run("grow", o.testGrow)
}

func startTritonCluster(t *testing.T) {
	root, err := filepath.Abs("../../..")
	check(t, err)
	enterSandbox(t)
	sh(t, `cp -r "$1"/{deploy,docs,simulations/internal/kube/testdata} .
		install -D "$1"/simulations/internal/harness/models/model.py repository/echo/1/model.py
		cp "$1"/simulations/internal/harness/models/echo.pbtxt repository/echo/config.pbtxt`, root)
	buildImage(t, current, *rhumb)
	c := startClusters(t, regions[:1])[0]
	sh(t, `kubectl config use-context $1
		ip route add 10.96.0.0/16 via $2 table 100
		kubectl create -f testdata/triton.yaml
		kubectl -n models rollout status deployment triton --timeout 3m`, c.name, c.node)
}

// followGuides installs the chart as docs/migration.md does, and goes on with deploy/README.md, which begins alike.
func followGuides(t *testing.T) {
	const page = "docs/migration.md"
	tutorial := blocksOf(t, page, "Triton on Kubernetes", "sh")[0]
	guide := documented(t, "One cluster")
	if !strings.HasPrefix(tutorial, guide[0]) {
		t.Fatal("the two pages install the chart differently")
	}
	writeFile(t, "client.py", blocksOf(t, page, "Send requests to Triton", "python")[0])
	commands := []string{tutorial, awaitGateway, "PATH=" + *triton + "/venv/bin:$PATH\n"}
	for _, block := range blocksOf(t, page, "Send requests to Triton", "console") {
		commands = append(commands, strings.TrimSuffix(strings.TrimPrefix(block, "$ "), lastLines(block, 1)+"\n"))
	}
	expectText(t, run(t, commands...), `"data":["ahoy"]`, "[b'ahoy']")
	out := run(t, guide[1], awaitGateway, guide[2], "{ "+guide[3]+"} > token\n", awaitForward, "curl -fsSkL https://localhost:8088\n")
	expectText(t, out, `"id":"echo"`, "tutorial", "<html")
}

func expectText(t *testing.T, out string, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %s:\n%s", want, out)
		}
	}
}

func (o *oneCluster) createKey(t *testing.T, args string) echoClient {
	return echoClient{o.address, strings.TrimSpace(sh(t, rhumbInPod+"keys create "+args+" 2>>logs/commands.log"))}
}

// testLimits checks that the replicas together admit a limit only once.
func (o *oneCluster) testLimits(t *testing.T) {
	limited := o.createKey(t, "limited --requests-per-minute 4")
	for range 4 {
		check(t, limited.onNewConnection())
	}
	client.Pause(t.Context(), 2*time.Second) // agents share their counts twice a second
	limited.expectRefusal(t, "429")
}

// testApply adds a key by its hash to the exported file, and passes that to the chart as docs/apply.md does.
func (o *oneCluster) testApply(t *testing.T) {
	const addKey = `echo "- {id: moved, sha256: $(printf sk-moved | sha256sum | cut -c-64)}" >> access.yaml` + "\n"
	const listPods = `kubectl -n inference get pods -l 'app.kubernetes.io/name in (rhumb-agent, rhumb-director)' -o jsonpath='{..uid}'`
	pods := sh(t, listPods)
	run(t, rhumbInPod+"export > access.yaml\n", addKey, blocksOf(t, "docs/apply.md", "In Kubernetes", "sh")[0])
	await(t, time.Minute, echoClient{o.address, "sk-moved"}.onNewConnection)
	if sh(t, listPods) != pods {
		t.Error("pods were replaced")
	}
}

// awaitOldAgents waits until only the two current agents are left.
func awaitOldAgents(t *testing.T) {
	awaitScript(t, 3*time.Minute, `[ $(kubectl -n inference get pods -l app.kubernetes.io/name=rhumb-agent -o name | wc -l) = 2 ]`)
}

// testRollout replaces all three pods under load.
func (o *oneCluster) testRollout(t *testing.T) {
	o.served += o.steady.underLoad(t, func() {
		run(t, upgradeRelease+"--set agent.podAnnotations.step=rollout,director.podAnnotations.step=rollout\n")
		awaitOldAgents(t)
	})
	o.expectState(t, rhumbInPod)
}

// expectState checks the revocation and the bill. command is a script that ends with the name of rhumb.
func (o *oneCluster) expectState(t *testing.T, command string) {
	t.Helper()
	o.revoked.expectRefusal(t, "401")
	run(t, command+"usage --since 1d --key steady --by key --strict -o json > bill.json\n")
	var report usage.Report
	check(t, json.Unmarshal([]byte(sh(t, "cat bill.json")), &report))
	if len(report.Rows) != 1 || report.Rows[0].Requests != o.served {
		t.Errorf("the bill is %+v, want %d requests", report.Rows, o.served)
	}
}

func (o *oneCluster) testNoPods(t *testing.T) {
	run(t, upgradeRelease+"--set service=models/tritn\n")
	awaitScript(t, time.Minute, rhumbInPod+"status | tee logs/no-pods.log | grep 'Service models/tritn: it was not found'")
	run(t, upgradeRelease+"--set service=models/triton\n")
	awaitScript(t, time.Minute, rhumbInPod+"status > status; ! grep -e tritn -e 'no pods' -e 'no model' status")
}

// testKServe gives the chart nothing but the Service of a generative KServe model.
func (o *oneCluster) testKServe(t *testing.T) {
	sh(t, `kubectl create -f testdata/kserve.yaml
		kubectl -n models rollout status deployment parrot-predictor --timeout 5m`)
	run(t, upgradeRelease+"--set service=models/parrot-predictor\n")
	c := o.createKey(t, "chat")
	curl := fmt.Sprintf("curl -fsS -m 30 -H 'Authorization: Bearer %s' %s", c.key, c.address)
	onEachAgent := func(command string) string { return "for _ in {1..20}; do " + command + "; done" }
	const chat = `/v1/chat/completions --json '{"model":"parrot","stream":%t,"messages":[{"role":"user","content":"ahoy"}]}'`
	awaitScript(t, time.Minute, onEachAgent(curl+fmt.Sprintf(chat, false)+` | grep '"content":"ahoy"'`))
	expectText(t, sh(t, curl+fmt.Sprintf(chat, true)), `"content":"ahoy"`, "[DONE]")

	run(t, upgradeRelease+"--set service=models/triton\n")
	sh(t, "kubectl delete -f testdata/kserve.yaml")
	awaitScript(t, time.Minute, onEachAgent(curl+"/v2/models/echo/ready"))
}

// testGrow makes the cluster a fleet's first region, under load.
func (o *oneCluster) testGrow(t *testing.T) {
	sh(t, `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout own.key -out own.crt -subj /CN=own \
			-addext "subjectAltName=DNS:$1,DNS:*.$1"
		kubectl -n inference create secret tls inference-tls --cert own.crt --key own.key`, zone)
	const forward = "kubectl -n inference port-forward service/rhumb-ns1-admin 8088 &\n" + awaitForward
	blocks := documented(t, "Grow into a fleet")
	o.served += o.steady.underLoad(t, func() {
		run(t, documented(t, "Expose the gateway")[0], blocks[0])
		awaitOldAgents(t)
		run(t, forward, blocks[1], "rhumb status\n")
	})
	o.expectState(t, forward+"rhumb ")
	if !answers(directors[0]) {
		t.Error("the director does not serve the zone")
	}
}
