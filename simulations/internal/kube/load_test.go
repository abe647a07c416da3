//go:build linux

package kube

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
)

// load is a set of clients, each of which streams one completion after another. They never retry.
type load struct {
	stop    context.CancelFunc
	clients sync.WaitGroup

	mu       sync.Mutex
	served   map[string]int // complete responses, by the region that served them
	failures []string
}

// startLoad starts n clients for each host. They take turns at using HTTP/1.1 with keep-alive, HTTP/1.1 without it,
// and HTTP/2.
func startLoad(t *testing.T, n, tokens int, hosts ...string) *load {
	ca, err := os.ReadFile(keys + "/tls-ca.crt")
	check(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	key := strings.TrimSpace(sh(t, `cat $1/api.token`, keys))

	ctx, stop := context.WithCancel(t.Context())
	l := &load{stop: stop, served: map[string]int{}}
	for i := range n * len(hosts) {
		host := hosts[i/n]
		transport := &http.Transport{
			// With a timeout, the dialer tries a name's next address when one does not respond.
			DialContext:     (&net.Dialer{Timeout: 30 * time.Second}).DialContext,
			TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: i%3 == 1, ForceAttemptHTTP2: i%3 == 2,
		}
		c := &http.Client{Transport: transport, Timeout: time.Minute}
		l.clients.Go(func() {
			defer c.CloseIdleConnections()
			for count := 0; ctx.Err() == nil; count++ {
				region, err := generate(c, "https://"+host, key, fmt.Sprintf("request %d of client %d", count, i), tokens)
				l.record(host, region, err)
				if err != nil {
					client.Pause(ctx, time.Second)
				}
			}
		})
	}
	return l
}

func (l *load) record(host, region string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.failures = append(l.failures, fmt.Sprintf("%s %s: %v", time.Now().Format(time.TimeOnly), host, err))
	} else {
		l.served[region]++
	}
}

// finish lets the running requests end. It fails the test if any request failed or if a region served none.
func (l *load) finish(t *testing.T, regions ...string) {
	t.Helper()
	l.stop()
	l.clients.Wait()
	t.Logf("%d requests failed; served by region: %v", len(l.failures), l.served)
	for _, failure := range l.failures[:min(len(l.failures), 20)] {
		t.Error(failure)
	}
	for _, region := range regions {
		if l.served[region] == 0 {
			t.Errorf("%s served no request", region)
		}
	}
}

// generate streams a completion and returns the region that served it. It compares the text with what a simulated pod
// generates, so a stream that loses or repeats a token is an error.
func generate(c *http.Client, url, key, prompt string, tokens int) (region string, err error) {
	body := fmt.Sprintf(`{"text_input":%q,"parameters":{"stream":true,"max_tokens":%d}}`, prompt, tokens)
	req, err := http.NewRequest(http.MethodPost, url+"/v2/models/"+model+"/generate_stream", strings.NewReader(body))
	if err != nil {
		return "", err
	}
	req.Header.Set("Authorization", "Bearer "+key)
	resp, err := c.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(resp.Body) // the status is the error
		return "", fmt.Errorf("%s: %s", resp.Status, text)
	}
	var text strings.Builder
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		if data, ok := strings.CutPrefix(lines.Text(), "data:"); ok {
			var event struct {
				Text  string `json:"text_output"`
				Error string `json:"error"`
			}
			if err := json.Unmarshal([]byte(data), &event); err != nil || event.Error != "" {
				return "", fmt.Errorf("received the event %s", data)
			}
			text.WriteString(event.Text)
		}
	}
	if want := strings.Join(tritontest.Tokens(model, prompt, tokens), ""); lines.Err() == nil && text.String() != want {
		return "", fmt.Errorf("received %q, want %q", text.String(), want)
	}
	return resp.Header.Get("Rhumb-Region"), lines.Err()
}
