package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// serverOfModel starts an inference server with one entry in its model list, and returns it as a static pod.
func serverOfModel(t *testing.T, name, entry string) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/models":
			_, _ = fmt.Fprintf(w, `{"data":[%s]}`, entry)
		case "/v1/completions":
			_, _ = io.WriteString(w, `{"choices":[{"text":"hi"}]}`)
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return fmt.Sprintf("{name: %s, openai: %q}", name, server.Listener.Addr())
}

// wantServed runs rhumb serve with a configuration, and waits until its pods have exactly the given states.
func wantServed(t *testing.T, text string, want ...string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "serve.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	exit := make(chan int, 1)
	go func() {
		exit <- run(ctx, []string{"serve", "--listen", "127.0.0.1:0", "--config", file}, io.Discard, t.Output())
	}()
	defer func() {
		stop()
		if code := <-exit; code != exitOK {
			t.Errorf("exit code %d", code)
		}
	}()
	var got []string
	defer func() { t.Logf("the pods are %q", got) }()
	rhumbtest.Eventually(t, 30*time.Second, func() bool {
		var list podList
		_, out, _ := rhumb(t, "status", "pods", "-o", "json")
		_ = json.Unmarshal([]byte(out), &list)
		got = nil
		for _, p := range list {
			got = append(got, strings.TrimSuffix(fmt.Sprint(p.Model, " ", p.Verdict, " ", p.Slots == 3), " false"))
		}
		slices.Sort(got)
		return slices.Equal(got, want)
	}, fmt.Sprintf("the pods are %q", want))
}

func TestASettingNeverSelectsModels(t *testing.T) {
	pods := fmt.Sprintf("agent:\n  discovery: [{type: static, pods: [%s, %s, %s]}]\n  ",
		serverOfModel(t, "a", `{"id":"chat"}`), serverOfModel(t, "b", `{"id":"coder"}`),
		serverOfModel(t, "c", `{"id":"smol:latest","object":"model","created":1798301883,"owned_by":"library"}`))
	const setting = "models: [{name: chat, slots: 3}]\n  "
	all := []string{"chat serving true", "coder serving", "smol:latest serving"}

	t.Setenv(home.Variable, t.TempDir())
	wantServed(t, pods+"models: [{name: smol, slots: 3}]", "chat serving", "coder serving", "smol:latest serving true")
	wantServed(t, pods+setting, all...) // now with a usage file
	wantServed(t, pods+setting+"only_models: [chat, smol]", " no-model", "chat serving true", "smol:latest serving")
	wantServed(t, pods+setting+"only_models: []", all...)
}
