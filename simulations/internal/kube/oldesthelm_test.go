package kube

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestOldestHelm grows one cluster into a fleet with the oldest Helm that the guide names. No kubelet runs the hooks.
// It needs a sandbox of its own.
func TestOldestHelm(t *testing.T) {
	if *tools == "" {
		t.Skip("run make suite NAME=kube")
	}
	chart, err := filepath.Abs("../../../deploy/chart")
	check(t, err)
	enterSandbox(t)
	t.Setenv("PATH", filepath.Join(*tools, "oldest-helm", "bin")+":"+os.Getenv("PATH"))
	sh(t, `kubectl config use-context $1
		helm version | grep -F v3.17
		kubectl create namespace inference
		rhumb keygen cluster --endpoint http://rhumb-agent.inference.svc.cluster.local:8000 --out secret
		kubectl -n inference create secret generic rhumb-cluster --from-file secret
		helm install rhumb $2 -n inference --no-hooks --set image.repository=registry.example.com/rhumb,service=triton,generateSecret=false
		(umask 077; mkdir -p fleet/keys; cp secret/{fleet.pem,fleet.key,operator.pem,operator.key,local.pem,gossip.key,pepper} fleet/keys)
		rhumb init --zone inference.example.com --deploy helm --model echo,service=triton \
			--region us-east,location=aws/us-east-1,address=192.0.2.10 --director ns1,address=192.0.2.1,region=us-east`,
		startAPIServers(t, regions[:1])[0].name, chart)
	for range 2 {
		got := sh(t, `helm upgrade rhumb $1 -n inference --no-hooks --reset-then-reuse-values -f fleet/us-east/values.yaml -f fleet/us-east/secrets.yaml \
				--set expose.loadBalancer.enabled=false,secrets.tls.data=null >/dev/null
			kubectl -n inference get services -o jsonpath='{range .items[*].spec.ports[?(@.port==53)]}{.protocol}:{.targetPort} {end}'`, chart)
		if want := "TCP:dns UDP:dns-udp "; got != want {
			t.Errorf("port 53 leads to %q, want %q", got, want)
		}
	}
	testPortsAfterUpgrade(t, chart)
}

// testPortsAfterUpgrade checks that a fleet of the previous chart gets the ports of a new install, and keeps its Services.
func testPortsAfterUpgrade(t *testing.T, chart string) {
	const install = `helm upgrade --install rhumb $2 -n $1 --create-namespace --no-hooks -f new/us-east/values.yaml >/dev/null
		kubectl -n $1 get services,deployments,statefulsets -o jsonpath='{range .items[*]}{.metadata.name} {.spec.type}{"\n"}{end}' > names
		kubectl -n $1 get services,deployments,statefulsets -o jsonpath='{range ..ports[*]}{.name} {.port} {.targetPort} {.containerPort} {.protocol}{"\n"}{end}' | sort`
	sh(t, `rhumb init --dir new --zone inference.example.com --deploy helm --model echo --image registry.example.com/rhumb:1 \
		--region us-east,location=aws/us-east-1,address=192.0.2.20 --director ns1,address=192.0.2.2,region=us-east`)
	want := sh(t, install, "fresh", chart)
	sh(t, install, "upgraded", filepath.Join(*tools, "previous-chart"))
	names := sh(t, "cat names")
	if got := sh(t, install, "upgraded", chart); got != want || !strings.Contains(got, "plain") || sh(t, "cat names") != names {
		t.Errorf("the upgrade leaves the ports\n%s\nwant\n%s\nand the objects\n%s\nwant\n%s", got, want, sh(t, "cat names"), names)
	}
}
