package kube

import (
	"os"
	"path/filepath"
	"testing"
)

// TestOldestHelm grows one cluster into a fleet with the oldest Helm that the guide names. No kubelet runs the hooks.
// It needs a sandbox of its own.
func TestOldestHelm(t *testing.T) {
	if *tools == "" {
		t.Skip("run make test-kube")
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
}
