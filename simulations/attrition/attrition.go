// Package attrition is a pod churn test. It takes a region's pods down one at a time
// under streaming load and counts the failures that reach clients. One agent and its pods
// run as processes, and each pod is restored after a short delay.
package attrition

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"text/template"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
	"github.com/rhumb-lb/rhumb/simulations/internal/cluster"
)

// Options configures a run. Start with [DefaultOptions].
type Options struct {
	// Bin is the rhumb binary. Dir is an existing directory for keys, configuration and
	// logs.
	Bin, Dir string
	// Fault is "kill" (SIGKILL), "term" (SIGTERM, a graceful drain) or "stop" (SIGSTOP, a
	// black hole).
	Fault string
	// Frontend is the client protocol: "stream", "unary" or "grpc".
	Frontend string
	// Resume enables stream resumption in the agent.
	Resume bool
	// Pods is the number of pods, and Slots the number of concurrent sequences per pod.
	Pods, Slots int
	// Streams is the number of concurrent streams. Each has Tokens tokens, InterToken apart.
	Streams, Tokens int
	InterToken      time.Duration
	// Beside is the number of background clients that run alongside the streams. Each sends unary
	// requests for BesideTokens tokens and is idle half of the time. These requests must succeed
	// even without Resume, because a request that has received nothing can be retried.
	Beside, BesideTokens int
	// Every is the interval between faults, Back the delay before a pod restarts, and For
	// the duration of the run.
	Every, Back, For time.Duration
	// Drain is how long a pod waits for its streams after SIGTERM.
	Drain time.Duration

	// oneFaultPerRequest delays a fault until the requests that were open at the previous one have ended. The agent
	// gives up a request whose pods die in quick succession, which on a slow machine any two faults can be.
	oneFaultPerRequest bool
}

// DefaultOptions returns a one-minute run that kills one of nine pods every 5 s. The load is 300
// streams of 8 s and 20 unary requests of 0.5 s, which fits in the remaining pods' slots even when
// two pods are down.
func DefaultOptions() Options {
	return Options{
		Fault: "kill", Frontend: "stream", Resume: true,
		Pods: 9, Slots: 48, Streams: 300, Tokens: 80, InterToken: 100 * time.Millisecond, Beside: 40, BesideTokens: 5,
		Every: 5 * time.Second, Back: 2 * time.Second, For: time.Minute, Drain: 30 * time.Second,
	}
}

// Report is the result of a run.
type Report struct {
	Gone            int   // number of times that a pod was taken down
	Streams, Beside Tally // outcomes of the streams and of the short unary requests
	Again           int   // requests that the agent retried from the start
	Took            time.Duration
}

// Tally counts the outcomes of one kind of request.
type Tally struct {
	Ended   int // all finished requests
	Resumed int // requests resumed on another pod
	// Errors counts rejected or broken requests, Typed those that ended with a
	// stream_interrupted event, and Wrong those with unexpected text.
	Errors, Typed, Wrong int
	First                []error       // the first three errors of each category
	Slowest              time.Duration // longest gap between two events
}

// Seen returns the number of failures visible to clients.
func (t Tally) Seen() int { return t.Errors + t.Typed + t.Wrong }

// String formats the report as one line.
func (r Report) String() string {
	return fmt.Sprintf("%d pods taken down, %d requests retried; streams: %v, longest pause %v; short requests: %v",
		r.Gone, r.Again, r.Streams, r.Streams.Slowest.Round(10*time.Millisecond), r.Beside)
}

// String formats the counts.
func (t Tally) String() string {
	return fmt.Sprintf("%d finished, %d resumed, %d errors, %d ended with stream_interrupted, %d with wrong text",
		t.Ended, t.Resumed, t.Errors, t.Typed, t.Wrong)
}

// region holds the processes of a run.
type region struct {
	opts    Options
	pods    []*process.Process
	agent   *process.Process
	gateway netip.AddrPort
	control netip.AddrPort // the agent's admin API
	cluster *cluster.Cluster
	// progress receives a line per fault and the agent's log lines about interrupted
	// streams.
	progress io.Writer
}

// Run runs the test to completion. Failed requests are counted in the report; an error
// means that the test itself could not run.
func Run(ctx context.Context, o Options, progress io.Writer) (Report, error) {
	r, err := open(ctx, o, progress)
	if err != nil {
		return Report{}, err
	}
	report, err := r.run(ctx)
	return report, errors.Join(err, r.close())
}

// firstPort is the start of a run's ports, below the ephemeral range.
const firstPort = 21000

// open writes the files and starts the processes.
func open(ctx context.Context, o Options, progress io.Writer) (*region, error) {
	r := &region{opts: o, progress: progress, cluster: cluster.New(o.Bin, o.Dir)}
	host, port := layout.Random().Net.Addr().Next(), uint16(firstPort)
	next := func() netip.AddrPort {
		port++
		return netip.AddrPortFrom(host, port)
	}
	c := configData{Options: o, Gateway: next(), Admin: next(), Gossip: next()}
	r.gateway, r.control = c.Gateway, c.Admin
	for i := range o.Pods {
		p := podConfig{Name: fmt.Sprintf("pod-%d", i), HTTP: next(), Metrics: next(), GRPC: next()}
		c.Hosts = append(c.Hosts, p)
		r.pods = append(r.pods, r.cluster.Process(p.Name, o.Bin, "pod", "--name", p.Name, "--listen", p.HTTP.String(),
			"--metrics-listen", p.Metrics.String(), "--grpc", p.GRPC.String(), "--slots", fmt.Sprint(o.Slots),
			"--inter-token", o.InterToken.String(), "--exit-timeout", o.Drain.String()))
	}
	r.agent = r.cluster.Daemon("agent", "agent")
	keysErr := r.cluster.GenerateKeys(ctx, nil, map[string]netip.AddrPort{"here": c.Gateway})
	if err := errors.Join(keysErr, r.cluster.WriteConfig("agent", config, c)); err != nil {
		return nil, err
	}
	if err := cluster.StartAll(append(r.pods, r.agent)); err != nil {
		return nil, errors.Join(err, r.close())
	}
	return r, nil
}

// configData is the input of the agent's configuration template.
type configData struct {
	Options
	Gateway, Admin, Gossip netip.AddrPort
	Hosts                  []podConfig
}

type podConfig struct {
	Name                string
	HTTP, Metrics, GRPC netip.AddrPort
}

// config renders the agent's configuration. It raises header_timeout to avoid a race: Go clients
// open spare connections under load, the agent closes the unused ones after header_timeout, and a
// request sent on one at that instant fails. With the default of 5 s, they would be closed just as
// the next fault, also 5 s later, causes a burst of requests.
var config = template.Must(template.New("agent").Parse(`
log: {level: debug}
admin: {listen: "{{.Admin}}"}
gossip: {bind: "{{.Gossip}}", label: attrition, key_file: gossip.key}
fleet: {ca_file: fleet.pem, cert_file: here.pem, key_file: here.key}
agent:
  name: agent-1
  region: here
  location: {lat: 0, lon: 0}
  endpoints: [{url: "http://{{.Gateway}}", addresses: [{{.Gateway.Addr}}]}]
  listen: ["{{.Gateway}}"]
  models: [{name: llama, slots: {{.Slots}}, profile: vllm, resume: {{if .Resume}}on{{else}}off{{end}}}]
  discovery:
    - type: static
      pods:
{{- range .Hosts}}
        - {name: {{.Name}}, http: "{{.HTTP}}", metrics: "{{.Metrics}}", grpc: "{{.GRPC}}"}
{{- end}}
  linger: 0s
  limits: {drain_timeout: 1s, header_timeout: 30s}
`))

// interruptionLog matches the proxy's warnings about a request by their attribute keys,
// which are more stable than their wording.
var interruptionLog = regexp.MustCompile(`WARN.*\bmodel"?[=:].*\bat"?[=:].*\berr"?[=:]`)

// printInterruptions prints the agent's log lines about streams that it could not resume.
func (r *region) printInterruptions() {
	text, err := os.ReadFile(r.agent.Log)
	if err != nil {
		return
	}
	for line := range strings.Lines(string(text)) {
		if interruptionLog.MatchString(line) {
			_, _ = io.WriteString(r.progress, line)
		}
	}
}

// close kills all processes and returns the first unexpected exit, if any.
func (r *region) close() error {
	r.printInterruptions()
	cluster.KillAll(append([]*process.Process{r.agent}, r.pods...))
	return r.cluster.PollExit()
}
