package stacks

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
)

var workerSlotsKey = fmt.Sprint(", worker_slots: ", workerSlots)

func (f *fleet) start(name, program string, args ...string) *process.Process {
	p := f.cluster.Process(name, program, args...)
	f.all = append(f.all, p)
	f.must(p.Start())
	return p
}

func python(environment string) string { return filepath.Join(*engines, environment, "bin/python") }

// startDynamo runs Dynamo's frontend and its mock workers. It responds with 529 once every worker has two requests.
func (f *fleet) startDynamo(at netip.Addr) stack {
	model, err := filepath.Abs("testdata/model")
	f.must(err)
	f.Setenv("DYN_FILE_KV", f.cluster.Path("dynamo"))
	f.Setenv("DYN_TCP_RPC_HOST", "127.0.0.1")
	f.Setenv("DYN_LOG", "error")
	f.Setenv("HF_HUB_OFFLINE", "1")
	for i := range 2 {
		f.start(fmt.Sprint("dynamo-", i), python("dynamo"), "-m", "dynamo.frontend", "--discovery-backend", "file",
			"--http-host", at.String(), "--http-port", strconv.Itoa(8000+i), "--router-mode", "kv", "--active-decode-blocks-threshold", "0.0001")
	}
	var groups [2]*process.Process
	return stack{
		engine: "dynamo",
		startGroup: func(i int) {
			groups[i] = f.start(fmt.Sprint("mocker-", i), python("dynamo"), "-m", "dynamo.mocker", "--discovery-backend", "file",
				"--model-path", model, "--model-name", "llama", "--num-workers", strconv.Itoa(1+i), "--max-num-seqs", strconv.Itoa(workerSlots),
				"--speedup-ratio", "0.5")
		},
		killGroup: func(i int) { f.must(groups[i].Kill()) },
		stall: func(stalled bool) {
			_, err := groups[0].Signal(map[bool]syscall.Signal{true: syscall.SIGSTOP, false: syscall.SIGCONT}[stalled], false)
			f.must(err)
		},
	}
}

func (f *fleet) startSGLangRouter(at netip.Addr) stack { return f.startListingRouter(at, "sglang") }

// startListingRouter runs sglang-router or vllm-router over mock workers. Each frontend responds with 429 beyond three requests.
func (f *fleet) startListingRouter(at netip.Addr, owner string) stack {
	var groups [2][]*http.Server
	var stalled atomic.Bool
	urls := []string{"--worker-urls"}
	for i := range allWorkers {
		urls = append(urls, "http://"+netip.AddrPortFrom(at, uint16(9000+i)).String())
	}
	for i := range 2 {
		f.start(fmt.Sprint(owner, "-", i), python("routers"), append([]string{
			"-I", "-m", owner + "_router.launch_router", "--log-level", "error", "--policy", "round_robin",
			"--host", at.String(), "--port", strconv.Itoa(8000 + i), "--prometheus-host", at.String(), "--prometheus-port", strconv.Itoa(29000 + i),
			"--health-check-interval-secs", "2", "--cb-timeout-duration-secs", "2",
			"--max-concurrent-requests", "3", "--rate-limit-tokens-per-second", "1", "--queue-size", "0",
		}, urls...)...)
	}
	return stack{
		engine: owner + "-router", modelKeys: workerSlotsKey,
		startGroup: func(i int) {
			groups[i] = nil
			for j := range 1 + i {
				worker := mockWorker(owner)
				groups[i] = append(groups[i], f.serve(at, 9000+i+j, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					for i == 0 && r.Method == http.MethodPost && stalled.Load() && r.Context().Err() == nil { // its health check still passes
						client.Pause(r.Context(), 100*time.Millisecond)
					}
					worker.ServeHTTP(w, r)
				})))
			}
		},
		stall: stalled.Store,
		killGroup: func(i int) {
			for _, s := range groups[i] {
				f.must(s.Close())
			}
		},
	}
}

// startMockLLMD imitates llm-d's gateway and the metrics of its endpoint picker. It has two requests' room for each worker.
func (f *fleet) startMockLLMD(at netip.Addr) stack {
	var workers, running atomic.Int64
	worker := mockWorker("vllm")
	gateway := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		refuse := func(status int, reason string) {
			w.Header().Set("X-Llm-D-Request-Dropped-Reason", reason)
			http.Error(w, reason, status)
		}
		if r.Method == http.MethodPost {
			running.Add(1)
			defer running.Add(-1)
		}
		switch {
		case workers.Load() == 0:
			refuse(http.StatusServiceUnavailable, "rejected-no-endpoints")
		case r.Method == http.MethodPost && running.Load() > 2*workers.Load():
			refuse(http.StatusTooManyRequests, "rejected-saturated")
		default:
			worker.ServeHTTP(w, r)
		}
	})
	f.serve(at, 8000, gateway)
	f.serve(at, 8001, gateway)
	f.serve(at, 9090, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		n := workers.Load()
		_, _ = fmt.Fprintf(w, "llm_d_epp_ready_endpoints{name=\"p\"} %d\nllm_d_epp_average_running_requests{name=\"p\"} %g\nllm_d_epp_average_queue_size{name=\"p\"} 0\n",
			n, float64(running.Load())/float64(max(1, n)))
	}))
	return stack{
		engine: "llm-d", modelKeys: workerSlotsKey, podKeys: fmt.Sprintf(`, metrics: "%s:9090"`, at),
		startGroup: func(i int) { workers.Add(int64(1 + i)) },
		killGroup:  func(i int) { workers.Add(-int64(1 + i)) },
	}
}

func (f *fleet) serve(at netip.Addr, port int, h http.Handler) *http.Server {
	l, err := new(net.ListenConfig).Listen(f.Context(), "tcp", fmt.Sprint(at, ":", port))
	f.must(err)
	s := &http.Server{Handler: h, ReadHeaderTimeout: patience}
	go func() { _ = s.Serve(l) }()
	f.Cleanup(func() { _ = s.Close() })
	return s
}

// mockWorker is an engine whose completions take most of a second.
func mockWorker(owner string) http.Handler {
	mux := http.NewServeMux()
	for path, body := range map[string]string{
		"/health":      "{}",
		"/v1/models":   `{"object":"list","data":[{"id":"llama","object":"model","owned_by":"` + owner + `"}]}`,
		"/server_info": `{"served_model_name":"llama","model_path":"llama"}`,
		"/model_info":  `{"model_path":"llama","is_generation":true}`,
	} {
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) })
	}
	mux.HandleFunc("POST /v1/completions", func(w http.ResponseWriter, r *http.Request) {
		const choice = `{"id":"c","object":"text_completion","model":"llama","choices":[{"index":0,"text":" word","finish_reason":%s}]}`
		var request struct {
			Stream    bool
			MaxTokens int `json:"max_tokens"`
		}
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		if !request.Stream {
			client.Pause(r.Context(), time.Duration(request.MaxTokens)*10*time.Millisecond)
			w.Header().Set("Content-Type", "application/json")
			_, _ = fmt.Fprintf(w, choice, `"length"`)
			return
		}
		w.Header().Set("Content-Type", "text/event-stream")
		for range request.MaxTokens / 10 {
			_, _ = fmt.Fprintf(w, "data: "+choice+"\n\n", "null")
			_ = http.NewResponseController(w).Flush()
			client.Pause(r.Context(), 100*time.Millisecond)
		}
		_, _ = fmt.Fprintf(w, "data: "+choice+"\n\ndata: [DONE]\n\n", `"length"`)
	})
	return mux
}
