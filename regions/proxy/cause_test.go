package proxy_test

import (
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

const unknownLlama = "Request for unknown model: 'llama' "

func TestInferLeavesAPodThatHasUnloadedItsModel(t *testing.T) {
	t.Parallel()
	var always, never atomic.Bool
	always.Store(true)
	for message, retried := range map[string]bool{
		unknownLlama + "has no available versions":                    true,
		unknownLlama + "version 1 is not at ready state":              true,
		unknownLlama + "is not found":                                 true,
		unknownLlama + "version 9 is not found":                       false,
		"Request for unknown model: 'step' has no available versions": false,
		"in ensemble 'llama', " + unknownLlama + "is not found":       false,
	} {
		for _, fault := range []inferFault{{status: http.StatusNotFound, message: message}, {code: rpc.NotFound, message: message}} {
			g := newRig(t, nil, fault.startPod(t, &always), fault.startPod(t, &never))
			if failed := fault.client(t, g)(12); (failed == 0) != retried || g.blamed() > 0 {
				t.Errorf("%+v: %d failed, %d blamed", fault, failed, g.blamed())
			}
		}
	}
}

func TestModelUnloadedEverywhereKeepsItsError(t *testing.T) {
	t.Parallel()
	var always atomic.Bool
	always.Store(true)
	fault := inferFault{status: http.StatusNotFound, message: unknownLlama + "has no available versions"}
	g := newRig(t, nil, fault.startPod(t, &always), fault.startPod(t, &always))
	if res, text, err := g.post("/v2/models/llama/infer", "{}"); err != nil || res.StatusCode != fault.status || !strings.Contains(text, fault.message) {
		t.Errorf("got %v, %s", err, text)
	}
}

func TestNullIsNoResponse(t *testing.T) {
	t.Parallel()
	const valid = `{"choices":[]}`
	for nulls, want := range map[int32]bool{1: true, 9: false} {
		for _, body := range []string{`{"messages":[]}`, streamChat} {
			pod := firstThen(nulls, writes("null"), writes(valid))
			g := newVLLMRig(t, runs(engine.TRTLLM), pod, pod)
			if status, text := g.chat(chatURL, body); (text == valid) != want || (status < http.StatusInternalServerError) != want {
				t.Errorf("%d nulls for %s: got %d %s", nulls, body, status, text)
			}
		}
	}
}

func TestUnloadedModelIsKnownByThePodsOwnName(t *testing.T) {
	t.Parallel()
	var always, never atomic.Bool
	always.Store(true)
	fault := inferFault{status: http.StatusNotFound, message: "Request for unknown model: 'ensemble' has no available versions"}
	addresses := []string{fault.startPod(t, &always), fault.startPod(t, &never)}
	g := newRig(t, nil, addresses...)
	var pods []core.Pod
	for i, id := range []core.PodID{"a", "b"} {
		pods = append(pods, core.Pod{
			ID: id, HTTP: netip.MustParseAddrPort(addresses[i]), OwnName: "ensemble", ServeAs: llama,
			Models: []core.PodModel{{Name: llama}},
		})
	}
	g.pool.SetPods(time.Now(), pods)
	for _, p := range pods {
		g.pool.SetChecks(time.Now(), p.ID, llama, verdict.Checks{Finding: verdict.Passing})
	}
	if failed := fault.client(t, g)(12); failed > 0 {
		t.Errorf("%d failed", failed)
	}
}
