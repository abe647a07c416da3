package redirect

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/memnet"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestRedirectDoesNotWaitForBody(t *testing.T) {
	head := "POST %s HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n%s\r\n\r\n%s"
	for _, c := range []struct{ name, path, header, sent string }{
		{"a body that is held back", "/v2/models/llama/generate", "Content-Length: 1000", ""},
		{"a body that waits to be asked for", "/v2/models/llama/generate", "Content-Length: 1000\r\nExpect: 100-continue", ""},
		{"a large body", "/v2/models/llama/generate", "Content-Length: 100000000", `{"text_input":`},
		{"chunks", "/v2/models/llama/generate", "Transfer-Encoding: chunked", "3\r\n{\"a\r\n"},
		{"the model is all that is read", "/v1/completions", "Content-Length: 100000", `{"model":"llama","prompt":"`},
	} {
		d := euWest()
		conn := dial(t, serve(t, options(d)), fmt.Sprintf(head, c.path, c.header, c.sent))
		res, body := read(t, bufio.NewReader(conn)) // a "100 Continue" would be read here
		if res.StatusCode != http.StatusTemporaryRedirect {
			t.Errorf("%s: %s %s", c.name, res.Status, body)
		}
		if _, model, _ := d.last(); model != "llama" {
			t.Errorf("%s: the model is %q", c.name, model)
		}
		_ = conn.Close()
	}
}

func TestConnectionIsKeptOverUnreadBodies(t *testing.T) {
	d := euWest()
	conn := dial(t, serve(t, options(d)), "")
	from := bufio.NewReader(conn)
	for i := range 3 {
		model := "m" + strconv.Itoa(i)
		if _, err := io.WriteString(conn, post("/v2/models/"+model+"/generate", "", strings.Repeat("GET / HTTP/1.1\r\n\r\n", 1000))); err != nil {
			t.Fatal(err)
		}
		if res, body := read(t, from); res.StatusCode != http.StatusTemporaryRedirect || res.Close {
			t.Fatalf("request %d: %s %s, close %v", i, res.Status, body, res.Close)
		}
		if _, got, _ := d.last(); string(got) != model {
			t.Errorf("request %d: the model is %q", i, got)
		}
	}
}

func TestBodyThatNeverComesClosesTheConnection(t *testing.T) {
	for _, c := range []struct {
		name, path, sent string
		status           int
		answered, closed time.Duration
	}{
		{"the body is not read", "/v2/models/llama/generate", "", http.StatusTemporaryRedirect, 0, lingerWait},
		{"the rest of the body is not read", "/v1/completions", `{"model":"llama",`, http.StatusTemporaryRedirect, 0, lingerWait},
		{"it is to name the model", "/v1/completions", `{"prompt":"`, http.StatusRequestTimeout, peekWait, peekWait},
	} {
		t.Run(c.name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				h, err := New(options(euWest()))
				if err != nil {
					t.Fatal(err)
				}
				listener, server := memnet.Listen(&net.TCPAddr{}), &http.Server{Handler: h}
				ended := make(chan error)
				go func() { ended <- server.Serve(listener) }()
				client, err := listener.Dial(t.Context(), &net.TCPAddr{})
				if err != nil {
					t.Fatal(err)
				}
				defer client.Close()
				start := time.Now()
				if _, err := fmt.Fprintf(client, "POST %s HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\n%s", c.path, c.sent); err != nil {
					t.Fatal(err)
				}
				from := bufio.NewReader(client)
				if res, body := read(t, from); res.StatusCode != c.status || time.Since(start) != c.answered {
					t.Errorf("%s %s after %v, want %d after %v", res.Status, body, time.Since(start), c.status, c.answered)
				}
				// net/http waits for half a second before it closes for good.
				if b, err := from.ReadByte(); err == nil || time.Since(start) < c.closed || time.Since(start) > c.closed+time.Second {
					t.Errorf("byte %q, error %v after %v, want the end after %v", b, err, time.Since(start), c.closed)
				}
				listener.Close()
				if err := <-ended; !errors.Is(err, net.ErrClosed) {
					t.Error(err)
				}
			})
		})
	}
}

// A real client reaches the region with its method, body and credentials intact.
func TestGoClientFollows(t *testing.T) {
	type seen struct{ method, uri, auth, body string }
	arrived := make(chan seen, 1)
	region := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		arrived <- seen{r.Method, r.Host + r.RequestURI, r.Header.Get("Authorization"), string(body)}
	}))
	t.Cleanup(region.Close)
	o := options(euWest())
	o.Location, o.Scheme, o.Port = ByName, "http", 8080
	redirector := serve(t, o)
	transport := &http.Transport{DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
		to := map[string]string{
			"route.inference.test:8080":         redirector,
			"eu-west.route.inference.test:8080": region.Listener.Addr().String(),
		}[addr]
		var d net.Dialer
		return d.DialContext(ctx, network, to)
	}}
	t.Cleanup(transport.CloseIdleConnections)
	client := &http.Client{Transport: transport}
	for _, c := range []struct {
		name string
		body []byte
	}{
		{"small", []byte(`{"text_input":"hi"}`)},
		{"small again, on kept connections", []byte(`{"text_input":"ho"}`)},
		{"larger than what is read ahead", bytes.Repeat([]byte("x"), 8<<20)},
	} {
		req, err := http.NewRequest(http.MethodPost, "http://route.inference.test:8080/v2/models/llama/generate_stream?x=%2F", bytes.NewReader(c.body))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Authorization", "Bearer key")
		res, err := client.Do(req)
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		_ = res.Body.Close()
		want := seen{"POST", "eu-west.route.inference.test:8080/v2/models/llama/generate_stream?x=%2F", "Bearer key", string(c.body)}
		if got := <-arrived; got != want {
			t.Errorf("%s: %s %s, credentials %q, %d bytes", c.name, got.method, got.uri, got.auth, len(got.body))
		}
	}
}

func TestHTTP2(t *testing.T) {
	h, err := New(options(euWest()))
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewUnstartedServer(h)
	s.EnableHTTP2 = true
	s.StartTLS()
	t.Cleanup(s.Close)
	client := s.Client()
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	body, unsent := io.Pipe() // the body never comes
	defer unsent.Close()
	req, err := http.NewRequest(http.MethodPost, s.URL+"/v2/models/llama/generate", body)
	if err != nil {
		t.Fatal(err)
	}
	res, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	_ = res.Body.Close()
	if res.ProtoMajor != 2 || res.Header.Get("Location") != "http://192.0.2.7:8080/v2/models/llama/generate" {
		t.Errorf("%s %s %v", res.Proto, res.Status, res.Header)
	}
}

func TestClientUploadsBeforeItReads(t *testing.T) {
	addr, body := serve(t, options(euWest())), `{"model":"llama","prompt":"`+strings.Repeat("x", 10<<20)+`"}`
	for _, c := range []struct {
		request string
		status  int
	}{
		{post("/v1/completions", "", body), http.StatusTemporaryRedirect},
		{post("/v2/models/llama/infer", "Expect: 100-continue\r\n", body), http.StatusTemporaryRedirect},
		{fmt.Sprintf("POST /v1/completions HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", len(body), body), http.StatusTemporaryRedirect},
		{post("/nowhere", "", body), http.StatusNotFound},
	} {
		if res, _ := ask(t, addr, c.request); res.StatusCode != c.status {
			t.Errorf("%.60q: %s", c.request, res.Status)
		}
	}
}

// endlessUpload is a body that takes pause for each read, and its connection.
type endlessUpload struct {
	http.ResponseWriter
	pause    time.Duration
	deadline time.Time
	read     int
}

func (u *endlessUpload) SetReadDeadline(t time.Time) error {
	u.deadline = t
	return nil
}

func (u *endlessUpload) Read(p []byte) (int, error) {
	time.Sleep(min(u.pause, time.Until(u.deadline))) //nolint:forbidigo // runs under synctest
	if !time.Now().Before(u.deadline) {
		return 0, context.DeadlineExceeded
	}
	u.read += len(p)
	return len(p), nil
}

func TestDrainIsBounded(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		for pause, want := range map[time.Duration]time.Duration{0: 0, time.Second: lingerTime, time.Hour: lingerWait} {
			u, start := &endlessUpload{pause: pause}, time.Now()
			if drain(http.NewResponseController(u), u) || u.read > lingerBytes || time.Since(start) != want {
				t.Errorf("pause %v: drained %d bytes in %v, want to give up after %v", pause, u.read, time.Since(start), want)
			}
		}
	})
}

func TestHTTP2UploadIsNotReset(t *testing.T) {
	h, err := New(options(euWest()))
	if err != nil {
		t.Fatal(err)
	}
	body := bytes.NewReader(make([]byte, 10<<20))
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/v2/models/llama/infer", body)
	r.ProtoMajor = 2
	if h.ServeHTTP(w, r); w.Code != http.StatusTemporaryRedirect || body.Len() > 0 {
		t.Errorf("status %d with %d bytes unread", w.Code, body.Len())
	}
}
