package compat

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/configtest"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/gossip/challenge"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
)

// timeout bounds waits that end early unless the test is failing.
const timeout = time.Minute

const agentConfig = `
admin: {listen: "HOST:16001"}
gossip: {bind: "HOST:16002", seeds: ["HOST:16005"], key_file: gossip.key}
fleet: {ca_file: fleet.pem, cert_file: eu.pem, key_file: eu.key}
agent:
  name: a
  region: eu
  location: {lat: 53, lon: -6}
  listen: ["HOST:16003"]
  endpoints: [{url: "http://HOST:16003", addresses: [HOST]}]
  models: [{name: llama, slots: 8}, {name: unary, slots: 8}]
  discovery: [{type: static, pods: [{name: p, http: %q, grpc: %q, openai: %q}]}]
`

const directorConfig = `
admin: {listen: "HOST:16004"}
gossip: {bind: "HOST:16005", key_file: gossip.key}
fleet: {ca_file: fleet.pem, cert_file: ns1.pem, key_file: ns1.key}
zone: {name: example.test, serial: 1, ns: [{name: ns1, addresses: [HOST]}]}
director:
  dns: {listen: ["HOST:16006"], https: true}
  redirect: {listen: ["HOST:16007"], location: endpoint, tls: {cert_file: tls.pem, key_file: tls.key}}
`

// cluster is a pod, an agent and a director, with a client for them.
type cluster struct {
	host   string
	files  *configtest.Files
	client *http.Client
}

// processHost returns a loopback address derived from the process ID. With ports below the ephemeral range, it cannot
// collide with another run of these tests.
func processHost() string {
	pid := os.Getpid()
	return netip.AddrFrom4([4]byte{127, 128 | byte(pid>>16), byte(pid >> 8), byte(pid)}).String()
}

func startCluster(t *testing.T, bin string) *cluster {
	t.Setenv(home.Variable, t.TempDir())
	opts := tritontest.DefaultOptions()
	opts.Addr, opts.GRPCAddr, opts.OpenAIAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	unary := tritontest.DefaultModel("unary") // Only coupled models serve infer.
	unary.Flavour, unary.Coupled = tritontest.TRTLLM, true
	opts.Models = []tritontest.Model{tritontest.DefaultModel("llama"), unary}
	pod := tritontest.New(opts)
	check(pod.Start(t.Context()))
	t.Cleanup(pod.Close)

	host, now := processHost(), time.Now()
	files := configtest.New(t, now)
	files.Director("ns1", "ns1")
	files.Region("eu", "eu", now, month, configtest.Endpoint(t, "http://"+net.JoinHostPort(host, "16003"), host))
	files.Server("tls", 1, now.Add(-month), now.Add(month))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(readFile(files.Path("tls.pem")))
	c := &cluster{host, files, &http.Client{
		Timeout:       timeout,
		Transport:     &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: "gateway.test"}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	c.startDaemon(t, bin, "director", directorConfig)
	c.await(t, "director", "/metrics")
	c.startDaemon(t, bin, "agent", fmt.Sprintf(agentConfig, pod.Addr(), pod.GRPCAddr(), pod.OpenAIAddr()))
	c.await(t, "gateway", "/v2/health/ready")
	c.await(t, "agent", "/healthz")
	c.await(t, "director", "/healthz")
	c.await(t, "director", "/readyz")
	for _, m := range opts.Models {
		c.await(t, "gateway", "/v2/models/"+m.Name+"/ready")
		c.await(t, "redirector", "/v1/route?model="+m.Name)
	}
	return c
}

func (c *cluster) startDaemon(t *testing.T, bin, role, config string) {
	cmd := exec.CommandContext(t.Context(), bin, role, "--config", c.files.Write(role+".yaml", strings.ReplaceAll(config, "HOST", c.host)))
	var log strings.Builder
	cmd.Stderr = &log
	check(cmd.Start())
	t.Cleanup(func() {
		if err := cmd.Wait(); t.Failed() {
			t.Logf("%s: %v\n%s", role, err, &log)
		}
	})
}

// await waits until a GET request succeeds.
func (c *cluster) await(t *testing.T, server, path string) {
	rhumbtest.Eventually(t, timeout, func() bool {
		return strings.HasPrefix(c.request(server, http.MethodGet, path, ""), "200")
	}, server+" GET "+path)
}

// request returns the status of a response, or the error. For the admin APIs it
// adds the media type, which distinguishes a handler's 404 from a missing route.
func (c *cluster) request(server, method, path, body string) string {
	base := map[string]string{
		"agent": "http://HOST:16001", "gateway": "http://HOST:16003", "director": "http://HOST:16004", "redirector": "https://HOST:16007",
	}[server]
	req := must(http.NewRequest(method, strings.ReplaceAll(base, "HOST", c.host)+path, strings.NewReader(body)))
	req.Header.Set("Content-Type", "application/json")
	res, err := c.client.Do(req)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	if _, err := io.Copy(io.Discard, res.Body); err != nil {
		return err.Error()
	}
	if server == "agent" || server == "director" {
		media, _, _ := strings.Cut(res.Header.Get("Content-Type"), ";")
		return fmt.Sprint(res.StatusCode, " ", media)
	}
	return fmt.Sprint(res.StatusCode)
}

// requestRoutes sends each request in a file and records the result.
func (c *cluster) requestRoutes(t *testing.T, f *facts, requests string) {
	conn := must(grpc.NewClient(net.JoinHostPort(c.host, "16003"), grpc.WithNoProxy(), grpc.WithTransportCredentials(insecure.NewCredentials())))
	defer conn.Close()
	for line := range strings.Lines(string(readFile(requests))) {
		fields := strings.Fields(line)
		if len(fields) == 0 || fields[0] == "#" {
			continue
		}
		method, path, body := fields[1], fields[2], strings.Join(fields[3:], " ")
		if method == "GRPC" {
			// Every request message that names a model has the name in field 1.
			err := conn.Invoke(t.Context(), path, &inferencepb.ModelReadyRequest{Name: body}, &emptypb.Empty{})
			f.addf("gateway GRPC %s = %s", path, status.Code(err))
			continue
		}
		for server := range strings.SplitSeq(fields[0], ",") {
			f.addf("%s %s %s = %s", server, method, path, c.request(server, method, path, body))
		}
	}

	// Directors use the remaining two routes, the second over a gossip stream.
	roots := must(fleet.LoadRoots(c.files.Path("fleet.pem")))
	_, token := challenge.Question{Region: "eu"}.Sign(must(fleet.LoadIdentity(c.files.Path("ns1.pem"), c.files.Path("ns1.key"), roots, time.Now())))
	f.addf("gateway GET /rhumb/status = %s", c.request("gateway", http.MethodGet, "/rhumb/status?nonce="+token, ""))
	w := httptest.NewRecorder()
	clients.Handler(clients.New(written), clock).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/clients?epoch=0&version=0", nil))
	f.addf("gossip GET /v1/clients = %d", w.Code)
}

// requestOwnKey records the one route that exists only on a gateway with keys.
func requestOwnKey(t *testing.T, f *facts, bin string) {
	t.Setenv(home.Variable, t.TempDir())
	token, tokenFile := strings.TrimSpace(run(t, bin, "keys", "create", "own")), filepath.Join(t.TempDir(), "token")
	writeFile(tokenFile, []byte(token))
	whileServing(t, bin, tokenFile, func(address string) {
		f.addf("gateway GET /rhumb/key = %d", statusOf(t, http.MethodGet, "http://"+address+"/rhumb/key", token, ""))
	})
}
