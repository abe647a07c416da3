// Command tokendelay streams chats from instantpod through a proxy on the same machine. It prints how many microseconds
// each token took from the pod to the client, one to a line.
package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

// readDelays returns the delay of each token that has its time in a stream, but the first skip of them.
func readDelays(stream io.Reader, skip int, now func() time.Time) (delays []time.Duration, err error) {
	lines := bufio.NewScanner(stream)
	for lines.Scan() {
		_, rest, isStamped := bytes.Cut(lines.Bytes(), []byte(`"content":"@`))
		if !isStamped {
			continue
		}
		digits, _, _ := bytes.Cut(rest, []byte(`"`))
		sent, err := strconv.ParseInt(string(digits), 10, 64)
		if err != nil {
			return nil, err
		}
		if skip--; skip < 0 {
			delays = append(delays, now().Sub(time.UnixMicro(sent)))
		}
	}
	return delays, lines.Err()
}

// load describes the streams, which all get the same request.
type load struct {
	url, key, certificate string
	streams, tokens       int
	interval              time.Duration
}

// ramp is the number of tokens during which the streams begin. They are not measured.
const ramp = 20

func (l *load) stream(ctx context.Context, client *http.Client) ([]time.Duration, error) {
	const format = `{"messages":[{"role":"user","content":"Send %d tokens, %d ms apart, with their times"}],"model":"llama","stream":true}`
	body := fmt.Sprintf(format, ramp+l.tokens, l.interval.Milliseconds())
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, l.url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header = http.Header{"Authorization": {"Bearer " + l.key}, "Content-Type": {"application/json"}}
	res, err := client.Do(r)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	delays, err := readDelays(res.Body, ramp, time.Now)
	if err == nil && len(delays) == 0 {
		err = fmt.Errorf("a response with status %s has no tokens", res.Status)
	}
	return delays, err
}

func (l *load) run(out io.Writer) error {
	certificate, err := os.ReadFile(l.certificate)
	if err != nil {
		return err
	}
	trust := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "bench"}
	trust.RootCAs.AppendCertsFromPEM(certificate)
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: trust}}
	delays := make([][]time.Duration, l.streams)
	streams, ctx := errgroup.WithContext(context.Background())
	for i := range delays {
		streams.Go(func() (err error) {
			time.Sleep(ramp * l.interval * time.Duration(i) / time.Duration(l.streams))
			delays[i], err = l.stream(ctx, client)
			return err
		})
	}
	if err := streams.Wait(); err != nil {
		return err
	}
	lines := bufio.NewWriter(out) // keeps its first error for Flush
	for _, own := range delays {
		for _, delay := range own {
			_, _ = fmt.Fprintln(lines, delay.Microseconds())
		}
	}
	return lines.Flush()
}

func main() {
	var l load
	flag.StringVar(&l.url, "url", "", "the proxy's URL for chats")
	flag.StringVar(&l.key, "key", "", "the API key")
	flag.StringVar(&l.certificate, "certificate", "", "the file with the proxy's certificate, for the name bench")
	flag.IntVar(&l.streams, "streams", 1, "concurrent streams")
	flag.IntVar(&l.tokens, "tokens", 100, "measured tokens of each stream")
	flag.DurationVar(&l.interval, "interval", 25*time.Millisecond, "time between the tokens of a stream")
	flag.Parse()
	if err := l.run(os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
