package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
)

const modelsEngineURL = "http://127.0.0.1:8002"

// serveModels runs an inference server at modelsEngineURL that responds with the name of the model that it is asked for.
func (l *lifecycle) serveModels(machine *testMachine, models []string) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /health", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /v1/models", func(w http.ResponseWriter, _ *http.Request) {
		list := mapSlice(models, func(model string) string { return fmt.Sprintf(`{"id":%q,"object":"model"}`, model) })
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"object":"list","data":[`+strings.Join(list, ",")+`]}`)
	})
	mux.HandleFunc("POST /v1/completions", func(w http.ResponseWriter, r *http.Request) {
		var request struct{ Model string }
		_ = json.NewDecoder(r.Body).Decode(&request) // the response then names no model
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"choices":[{"text":%q,"finish_reason":"stop"}],"usage":{"prompt_tokens":1,"completion_tokens":1}}`, request.Model)
	})
	at := netip.AddrPortFrom(machine.addr, 8002)
	server, listener := &http.Server{Handler: mux}, l.network.listenAt(at, at)
	go func() { _ = server.Serve(listener) }()
	l.t.Cleanup(func() { _ = server.Close() })
}
