//go:build linux

package kube

import (
	"context"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/demo/client"
)

// TestPreviousRelease upgrades one cluster from the previous release's chart and image. It needs a sandbox of its own.
func TestPreviousRelease(t *testing.T) {
	if *tools == "" {
		t.Skip("run make suite NAME=kube")
	}
	o := installPrevious(t)
	o.steady = o.createKey(t, "steady")
	o.revoked = o.createKey(t, "revoked")
	run(t, rhumbInPod+"keys revoke revoked\n")
	usedUp := []echoClient{o.createKey(t, "daily --tokens-per-day 100"), o.createKey(t, "monthly --tokens-per-month 100")}
	for _, c := range usedUp {
		c.useUpLimit(t)
	}

	l := o.steady.startCompletions(t)
	run(t, upgradeRelease+"--set image.tag="+current+"\n")
	awaitOldAgents(t)
	l.finish(t, "local")

	o.served = int64(l.served["local"])
	o.expectState(t, rhumbInPod)
	for _, c := range usedUp {
		if err := c.complete(); !isOverLimit(err) {
			t.Errorf("a key that had used up its limit got %v", err)
		}
	}
}

// installPrevious starts a cluster with simulated inference pods, and installs the previous release in it.
func installPrevious(t *testing.T) *oneCluster {
	deploy, err := filepath.Abs("../../../deploy")
	check(t, err)
	enterSandbox(t)
	sh(t, `cp -r "$1" .`, deploy)
	buildImage(t, current, *rhumb)
	buildImage(t, previous, filepath.Join(*tools, "release", "rhumb"))
	c := startClusters(t, regions[:1])[0]
	sh(t, `kubectl config use-context $1
		ip route add 10.96.0.0/16 via $2 table 100
		kubectl create namespace inference
		kubectl create -f deploy/manifests/triton.yaml
		helm install rhumb "$3" -n inference --wait --set image.repository=registry.example.com/rhumb,image.tag=$4,service=triton-llama
		kubectl -n inference rollout status deployment triton-llama --timeout 3m`,
		c.name, c.node, filepath.Join(*tools, "previous-chart"), previous)
	return &oneCluster{address: sh(t, `kubectl -n inference get service triton-inference -o jsonpath='{.spec.clusterIP}:8000'`)}
}

// complete streams a completion of a simulated pod, on a new connection.
func (e echoClient) complete() error {
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}
	_, err := generate(c, "http://"+e.address, e.key, strings.Repeat("ahoy ", 100), steadyTokens)
	return err
}

func isOverLimit(err error) bool { return err != nil && strings.HasPrefix(err.Error(), "429") }

// useUpLimit sends requests until the key is refused after one of them was served.
func (e echoClient) useUpLimit(t *testing.T) {
	await(t, time.Minute, e.complete)
	for range 10 {
		if isOverLimit(e.complete()) {
			return
		}
	}
	t.Fatal("the key's limit admits every request")
}

// startCompletions starts three clients, whose requests count as those of the region local.
func (e echoClient) startCompletions(t *testing.T) *load {
	ctx, stop := context.WithCancel(t.Context())
	l := &load{stop: stop, served: map[string]int{}}
	for range 3 {
		l.clients.Go(func() {
			for ; ctx.Err() == nil; client.Pause(ctx, 50*time.Millisecond) {
				l.record(e.address, "local", e.complete())
			}
		})
	}
	return l
}
