package proxy_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

func TestRecordHasTheStartOfTheEnginesError(t *testing.T) {
	const (
		object, events = "application/json", "text/event-stream"
		failure        = `{"error":{"message":"CUDA\n\u001berror","code":500}}`
		token          = `data: {"choices":[{"index":0,"text":"a"}]}` + "\n\n"
	)
	for name, c := range map[string]struct {
		status           int
		kind, body, want string
	}{
		"a response":      {500, object, failure, "CUDA error"},
		"a rejection":     {422, "text/plain", "too long\n", "too long"},
		"a long one":      {500, "text/plain", strings.Repeat("é", 9000), strings.Repeat("é", 126) + "..."},
		"the first event": {200, events, "data: " + failure + "\n\n", "CUDA error"},
		"a later event":   {200, events, token + "data: " + failure + "\n\n", "CUDA error"},
		"a call":          {200, "application/grpc", "", "CUDA error"},
		"a credential":    {401, object, `{"error":"wrong key sk-1"}`, ""},
		"no error":        {200, object, `{"choices":[]}`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			isCall := c.body == ""
			pod := func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				w.Header().Set("Content-Type", c.kind)
				if isCall {
					w.Header().Set("Grpc-Status", "13")
					w.Header().Set("Grpc-Message", "CUDA%20error")
				}
				w.WriteHeader(c.status)
				_, _ = io.WriteString(w, c.body)
			}
			addr := startPod(t, pod)
			if isCall {
				addr = startH2(t, pod)
			}
			g := newRig(t, nil, addr)
			req := core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI, Streams: c.kind == events}}
			path, body := "/v1/completions", `{"prompt":"a","stream":true}`
			if isCall {
				req.Frontend, path, body = core.GRPC, "/inference.GRPCInferenceService/ModelInfer", "\x00\x00\x00\x00\x00"
			}
			account := &meter.Account{Arrived: time.Now()}
			r := httptest.NewRequestWithContext(meter.NewContext(t.Context(), account), http.MethodPost, path, strings.NewReader(body))
			g.proxy.Forward(httptest.NewRecorder(), r, &req)
			if len(account.Attempts) == 0 || account.Attempts[0].Error != c.want {
				t.Errorf("got %+v, want the error %q", account.Attempts, c.want)
			}
		})
	}
}
