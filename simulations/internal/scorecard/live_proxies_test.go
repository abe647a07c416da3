package scorecard

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/loopback"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

type object = map[string]any

func listen(t *testing.T) net.Listener {
	listener, err := net.Listen("tcp", loopback.AnyPort())
	if err != nil {
		t.Fatal(err)
	}
	return listener
}

func freeAddr(t *testing.T) string {
	listener := listen(t)
	defer listener.Close()
	return listener.Addr().String()
}

func command(t *testing.T, dir, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "RHUMB_HOME="+filepath.Join(dir, "home"))
	return cmd
}

func (l *live) startProxy(t *testing.T, cmd *exec.Cmd, config []byte, readyPath string) *live {
	var output bytes.Buffer
	cmd.Stderr = &output
	if err := cmp.Or(os.WriteFile(filepath.Join(cmd.Dir, "config.yaml"), config, 0o600), cmd.Start()); err != nil {
		t.Fatal(err)
	}
	l.showsLog = true
	t.Cleanup(func() {
		if _ = cmd.Wait(); l.showsLog {
			t.Logf("%v\n%s", l.Workload, &output)
		}
	})
	rhumbtest.Eventually(t, time.Minute, func() bool {
		res, err := liveClient.Get("http://" + l.front + readyPath)
		return err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK
	}, cmd.String()+" is ready")
	l.showsLog = false
	return l
}

func (l *live) behindNGINX(t *testing.T) *live {
	dir := t.TempDir()
	config := fmt.Appendf(nil, `daemon off; master_process off; pid pid; events { worker_connections 8000; }
http {
	access_log off; client_body_buffer_size 1m;
	client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
	proxy_http_version 1.1; proxy_set_header Connection ""; proxy_buffering off; proxy_read_timeout 600s;
	upstream pods { least_conn; server %s; keepalive 64; }
	server { listen %s; location / { proxy_pass http://pods; } }
}`, strings.Join(l.podAddrs, "; server "), l.front)
	return l.startProxy(t, command(t, dir, "nginx", "-e", "stderr", "-p", dir, "-c", "config.yaml"), config, "/health")
}

func (l *live) behind(t *testing.T, rhumb string) *live {
	dir := t.TempDir()
	keygen := func(args ...string) string {
		var made struct{ Token string }
		out, err := command(t, dir, rhumb, append([]string{"keygen", "-o", "json"}, args...)...).Output()
		if err := cmp.Or(err, json.Unmarshal(out, &made)); err != nil {
			t.Fatal(rhumb, args, err)
		}
		return made.Token
	}
	keygen("pepper")
	priorities := map[core.Class]string{core.ClassLow: "low", core.ClassNormal: "normal", core.ClassHigh: "high"}
	for _, chat := range []bool{false, true} {
		req := l.request(call{chat: chat}).Request
		l.keys[chat] = keygen("key", req.Key, "--keys", "keys.yaml", "--priority", priorities[req.Class])
	}
	var pods []object
	for i, addr := range l.podAddrs {
		pod := object{"name": l.pods[i].id, "openai": addr}
		if l.engineName() == "triton" {
			pod = object{"name": l.pods[i].id, "http": addr, "metrics": l.metricsAddrs[i]}
		}
		pods = append(pods, pod)
	}
	config, _ := json.Marshal(object{
		"admin": object{"listen": freeAddr(t)},
		"agent": object{
			"listen":    []string{l.front},
			"discovery": []object{{"type": "static", "pods": pods}},
			"auth":      object{"mode": "keys", "keys_file": "keys.yaml", "pepper_file": "pepper"},
		},
	})
	return l.startProxy(t, command(t, dir, rhumb, "agent", "-c", "config.yaml"), config, "/v2/health/ready")
}

var liveClient = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 256}}

// callHeader tells a pod the call that a request stands for.
const callHeader = "Scorecard-Call"

func (l *live) newRequest(ctx context.Context, c call) *http.Request {
	text := func(tokens int) string {
		return fmt.Sprint(cmp.Or(c.conversation, uint64(c.at)), strings.Repeat(" pad", tokens))
	}
	var messages []object
	if c.shared > 0 {
		messages = append(messages, object{"role": "system", "content": fmt.Sprint(c.document, strings.Repeat(" doc", c.shared))})
	}
	turn := max(1, c.prompt-c.shared-c.history)
	for range c.history / turn {
		messages = append(messages, object{"role": "user", "content": text(turn)}, object{"role": "assistant", "content": "~"})
	}
	messages = append(messages, object{"role": "user", "content": text(turn)})
	path, content := "/v1/chat/completions", object{"model": modelName(c.model), "messages": messages, "stream": c.streamed}
	if l.engineName() == "triton" {
		path, content = fmt.Sprintf("/v2/models/%s/infer", modelName(c.model)), object{"inputs": messages}
	}
	body, _ := json.Marshal(content)
	req, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+l.front+path, bytes.NewReader(body))
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Authorization", "Bearer "+l.keys[c.chat])
	req.Header.Set(callHeader, fmt.Sprint(c.model, c.prompt, c.tokens, c.streamed, c.conversation, c.history, c.document, c.shared))
	if timeout := l.statedTimeout(); timeout > 0 {
		req.Header.Set("X-Stainless-Read-Timeout", fmt.Sprint(timeout.Seconds()))
	}
	return req
}

func (l *live) send(c call, to engine.Listener) (hangUp func()) {
	ctx, cancel := context.WithCancel(context.Background())
	deliver := func(f func()) {
		l.do(func() {
			if ctx.Err() == nil {
				f()
			}
		})
	}
	req := l.newRequest(ctx, c)
	go func() {
		end := func() { to.Failed(0) }
		defer func() { deliver(end) }()
		res, err := liveClient.Do(req)
		if err != nil {
			return
		}
		defer res.Body.Close()
		for lines := bufio.NewScanner(res.Body); lines.Scan(); {
			if strings.Contains(lines.Text(), "~") {
				deliver(to.Output)
			}
			if strings.Contains(lines.Text(), `"stop"`) {
				end = func() { to.Done(0) }
			}
		}
	}()
	return cancel
}
