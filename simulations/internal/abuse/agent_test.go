package abuse

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/simulations/internal/cluster"
)

// agent is a running agent process.
type agent struct {
	addr, admin string
	pid         int
}

// configuration advertises an endpoint that no client uses, so that the certificate does
// not depend on the listen address.
const configuration = `
gossip: {bind: "%s", seeds: ["%[1]s"], key_file: gossip.key}
fleet: {ca_file: fleet.pem, cert_file: here.pem, key_file: here.key}
admin: {listen: "%s"}
agent:
  name: agent-1
  region: here
  location: {lat: 0, lon: 0}
  endpoints: [{url: "http://127.0.0.1:80", addresses: [127.0.0.1]}]
  models: [{name: llama, slots: 4000}]
  discovery: [{type: static, pods: [{name: a, http: "%s"}]}]
  linger: 0s
  listen: ["%s"]
  limits:
    body: %dB
    header: %dB
    header_timeout: %v
    idle_timeout: %v
    write_timeout: %v
    drain_timeout: 1s
    connections: %d
    connections_per_client: %d
    connection_age: %v
`

func startAgent(t *testing.T, pod string, l limits) *agent {
	t.Helper()
	bin := rhumbtest.Binary(t)
	c := cluster.New(bin, t.TempDir())
	if err := c.GenerateKeys(t.Context(), nil, map[string]netip.AddrPort{"here": netip.MustParseAddrPort("127.0.0.1:80")}); err != nil {
		t.Fatal(err)
	}
	a := &agent{addr: free(t), admin: free(t)}
	file := c.Path("agent.yaml")
	text := fmt.Sprintf(configuration, free(t), a.admin, pod, a.addr, l.body, l.head.Size, l.head.Time, l.head.Idle, l.clientStall,
		l.connections.Connections, l.connections.PerClient, l.connections.Age)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	log, err := os.Create(file + ".log")
	if err != nil {
		t.Fatal(err)
	}
	// Package process does not report the exit status of a graceful stop, which is checked below.
	cmd := exec.CommandContext(context.Background(), bin, "agent", "-c", file)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), "RHUMB_HOME="+c.Home()), log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	_ = log.Close()
	a.pid = cmd.Process.Pid
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		err := cmd.Wait()
		text, _ := os.ReadFile(file + ".log")
		if err != nil || strings.Contains(string(text), "panic") || strings.Contains(string(text), "goroutine ") {
			t.Errorf("agent exited with %v: %s", err, text[max(0, len(text)-2000):])
		}
	})
	eventually(t, func() bool {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+a.addr+"/v2/health/ready", http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		r.Close = true
		res, err := http.DefaultTransport.RoundTrip(r)
		if err != nil {
			return false
		}
		_ = res.Body.Close()
		return res.StatusCode == http.StatusOK
	}, "the agent is ready")
	return a
}

// free returns a loopback address that was free a moment ago.
func free(t *testing.T) string {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	return l.Addr().String()
}

// proc reads one of the process's files in /proc.
func (a *agent) proc(name string) string {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", a.pid, name))
	if err != nil {
		return "" // the process has exited, which the cleanup reports
	}
	return string(text)
}

// memory returns a field of /proc/PID/status in MiB.
func (a *agent) memory(figure string) float64 {
	for line := range strings.Lines(a.proc("status")) {
		if rest, ok := strings.CutPrefix(line, figure+":"); ok {
			kib, _ := strconv.ParseFloat(strings.Fields(rest)[0], 64)
			return kib / 1024
		}
	}
	return 0
}

// begin resets the peak memory counter and returns the current RSS.
func (a *agent) begin() float64 {
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", a.pid), []byte("5"), 0o200)
	return a.memory("VmRSS")
}

func (a *agent) peak() float64 { return a.memory("VmHWM") }

// cpu returns the CPU time in seconds. The kernel counts in units of 10 ms.
func (a *agent) cpu() float64 {
	_, rest, _ := strings.Cut(a.proc("stat"), ") ")
	fields := strings.Fields(rest)
	if len(fields) < 13 {
		return 0
	}
	user, _ := strconv.ParseFloat(fields[11], 64)
	system, _ := strconv.ParseFloat(fields[12], 64)
	return (user + system) / 100
}

// metrics returns the agent's /metrics page.
func (a *agent) metrics(t *testing.T) string {
	t.Helper()
	r, err := http.NewRequestWithContext(context.Background(), http.MethodGet, "http://"+a.admin+"/metrics", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	r.Close = true
	res, err := http.DefaultTransport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
