package conformance

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

// loadCases cover overload and client disconnects.
var loadCases = []testcase{
	{"overload: infer", func(t *testing.T, tg target) string {
		return overload(t, tg, "infer", inputs(hello, `{"name":"max_tokens","shape":[1],"datatype":"INT32","data":[12]}`))
	}},
	{"overload: generate", func(t *testing.T, tg target) string {
		return overload(t, tg, "generate", `{"id":"42","text_input":"Hello","max_tokens":12}`)
	}},
	{"overload: generate_stream", func(t *testing.T, tg target) string {
		return overload(t, tg, "generate_stream", `{"text_input":"Hello","max_tokens":12}`)
	}},
	{"leaving: a stream", func(t *testing.T, tg target) string { return disconnect(t, tg, "generate_stream", `,"stream":true`) }},
	{"leaving: generate", func(t *testing.T, tg target) string { return disconnect(t, tg, "generate", ``) }},
}

// overload sends three requests to a model with one slot, a queue of one and a 300 ms queue
// timeout.
func overload(t *testing.T, tg target, verb, body string) string {
	runs, waits, refused := dial(t, tg.http), dial(t, tg.http), dial(t, tg.http)
	request := post("/v2/models/queue/"+verb, body)
	const waiting = `nv_inference_pending_request_count{model="queue",version="1"} `
	runs.send(request)
	// The request is running once it has arrived and nothing is pending.
	<-time.After(200 * time.Millisecond)
	waitForMetric(t, tg, waiting+"0")
	waits.send(request)
	waitForMetric(t, tg, waiting+"1")
	refused.request(request)
	refused.alive()
	waits.readResponse("POST")
	waits.alive()
	runs.readResponse("POST")
	runs.alive()
	return "runs:\n" + runs.transcript.String() + "waits:\n" + waits.transcript.String() + "refused:\n" + refused.transcript.String()
}

// waitForMetric waits until the metrics contain line.
func waitForMetric(t *testing.T, tg target, line string) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); {
		if strings.Contains(fetch(t, "http://"+tg.metrics+"/metrics"), line+"\n") {
			return
		}
	}
	t.Errorf("timed out waiting for metric %s", line)
}

// disconnect closes the connection during a six-second request. It reports how the server counts
// the request and whether generation continued.
func disconnect(t *testing.T, tg target, verb, more string) string {
	before := metricsOf(t, tg, "slow")
	w := dial(t, tg.http)
	w.send(post("/v2/models/slow/"+verb, `{"text_input":"a","max_tokens":60`+more+`}`))
	if verb == "generate_stream" {
		if _, _, err := w.head(); err != nil {
			t.Fatal(err)
		}
	} else {
		<-time.After(300 * time.Millisecond) // the server gives no signal that the request is running
	}
	_ = w.conn.Close()
	left := time.Now()
	for ; time.Since(left) < waitTimeout; <-time.After(20 * time.Millisecond) {
		if after := metricsOf(t, tg, "slow"); after != before {
			when := "it went on to the end"
			if time.Since(left) < 3*time.Second {
				when = "it stopped"
			}
			return when + "\n" + strings.Join(changed(before, after), "\n") + "\n"
		}
	}
	t.Error("request never appeared in the metrics")
	return ""
}

// changed lists the counters of requests that differ.
func changed(before, after string) []string {
	var out []string
	for _, line := range strings.Split(after, "\n") {
		if strings.HasPrefix(line, "nv_inference_request_") && !strings.Contains(line, "duration") && !strings.Contains(before, line) {
			name, _, _ := strings.Cut(line, " ")
			out = append(out, "more "+name)
		}
	}
	return out
}

// shutdownCases run a server from SIGTERM to its exit. exitTimeout is its --exit-timeout-secs.
var shutdownCases = []struct {
	name        string
	exitTimeout time.Duration
	run         func(*testing.T, target) string
}{
	{"streams end", 30 * time.Second, streamsEnd},
	{"streams are cut", 2 * time.Second, streamsAreCut},
	{"idle connections", 3 * time.Second, idleConnections},
	{"nothing to finish", 30 * time.Second, func(t *testing.T, tg target) string { return exit(t, tg, "") }},
}

// TestShutdown compares the simulator's behavior after SIGTERM with a real server's recorded
// behavior. With -triton, it also checks the recording against a live server.
func TestShutdown(t *testing.T) {
	if *tritonDir != "" {
		live := transcripts{texts: make(map[string]string)}
		for _, c := range shutdownCases { // real servers are too heavy to run concurrently
			t.Run("real/"+c.name, func(t *testing.T) { live.add(c.name, c.run(t, launch(t, c.exitTimeout))) })
		}
		if *update {
			live.write(t, shutdownTranscripts)
		}
		compare(t, "a real Triton", readTranscripts(t, shutdownTranscripts).texts, live)
	}
	recorded := readTranscripts(t, shutdownTranscripts)
	for _, c := range shutdownCases {
		t.Run("simulated/"+c.name, func(t *testing.T) {
			t.Parallel()
			if want, got := recorded.texts[c.name], c.run(t, simulate(t, c.exitTimeout)); got != want {
				t.Errorf("the simulator differs from the recording:\n%s\nfull transcript:\n%s", diff(want, got), got)
			}
		})
	}
}

func streamsEnd(t *testing.T, tg target) string {
	idle, busy := dial(t, tg.http), dial(t, tg.http)
	idle.request(get("/v2/health/live"))
	busy.send(post("/v2/models/slow/generate_stream", `{"text_input":"a","stream":true,"max_tokens":30}`))
	if _, _, err := busy.head(); err != nil {
		t.Fatal(err)
	}
	tg.terminate()
	refusing(t, tg)
	idle.note("after SIGTERM, on a connection from before:")
	idle.request(get("/v2/health/live"))
	idle.request(get("/v2/health/ready"))
	idle.request(get("/v2/models/llama/ready"))
	idle.request(post(generate, `{"text_input":"a","max_tokens":2}`))
	idle.note("the metrics port: %s", strings.SplitN(fetch(t, "http://"+tg.metrics+"/metrics"), "\n", 2)[0])
	idle.note("the gRPC port: %s", rpc("", func(r *remote) { r.note(r.ServerReady(r.ctx(), &pb.ServerReadyRequest{})) }).run(t, tg))
	busy.ended(busy.body(map[string]string{"transfer-encoding": "chunked"}))
	_, _ = idle.conn.Close(), busy.conn.Close()
	return exit(t, tg, idle.transcript.String()+"the stream:\n"+busy.transcript.String())
}

func streamsAreCut(t *testing.T, tg target) string {
	w := dial(t, tg.http)
	w.send(post("/v2/models/slow/generate_stream", `{"text_input":"a","stream":true,"max_tokens":60}`))
	if _, _, err := w.head(); err != nil {
		t.Fatal(err)
	}
	tg.terminate()
	transcript := "the stream ended whole"
	for {
		if data, err := w.chunk(); err != nil {
			transcript = "the stream was cut"
			break
		} else if data == "" {
			break
		}
	}
	return exit(t, tg, transcript+"\n")
}

func idleConnections(t *testing.T, tg target) string {
	w := dial(t, tg.http)
	w.request(get("/v2/health/live"))
	tg.terminate()
	refusing(t, tg)
	w.request(get("/v2/health/ready"))
	_, err := w.read.ReadByte()
	w.ended(err)
	return exit(t, tg, w.transcript.String())
}

// refusing waits until new connections are closed without a byte.
func refusing(t *testing.T, tg target) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); {
		conn, err := net.DialTimeout("tcp", tg.http, time.Second)
		if err != nil {
			t.Fatalf("draining server must accept TCP connections: %v", err)
		}
		_ = conn.SetDeadline(time.Now().Add(time.Second))
		_, _ = io.WriteString(conn, get("/v2/health/ready"))
		n, err := conn.Read(make([]byte, 1))
		_ = conn.Close()
		if n == 0 && err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
	}
	t.Error("a draining server served new connections")
}

// exit waits for the server to exit, terminating it first if necessary.
func exit(t *testing.T, tg target, transcript string) string {
	t.Helper()
	if transcript == "" {
		tg.terminate()
	}
	select {
	case <-tg.exited:
	case <-time.After(2 * waitTimeout):
		t.Fatal("the server did not exit")
	}
	return transcript + "exit: " + tg.status() + "\n"
}
