// Package jsonapi calls the admin and control APIs of the processes in a simulation.
package jsonapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"
)

// maxResponse limits the size of a response, in bytes. The largest response is the state of a WAN
// with 254 sites, whose 64,262 links take about 300 bytes each, or 19 MB in all.
const maxResponse = 64 << 20

// Client opens a new connection for each call, because a pooled one may predate a restart. Its fields are optional.
type Client struct {
	Dial    func(ctx context.Context, network, address string) (net.Conn, error)
	Timeout time.Duration
	// Refused is wrapped by the error for a request that the API rejects with a message.
	Refused error
}

// Call sends in as JSON and decodes the response into out. Either may be nil, and a *[]byte gets the response as it is.
// If there is no response, the error is a [*net/url.Error].
func (c Client) Call(ctx context.Context, method, url string, in, out any) error {
	var body bytes.Buffer
	if in != nil {
		if err := json.NewEncoder(&body).Encode(in); err != nil {
			return err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, url, &body)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	client := http.Client{Timeout: c.Timeout, Transport: &http.Transport{DisableKeepAlives: true, DialContext: c.Dial}}
	res, err := client.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(res.Body, maxResponse))
	raw, wantsRaw := out.(*[]byte)
	if wantsRaw {
		*raw = text
	}
	if res.StatusCode >= http.StatusMultipleChoices {
		var reply struct{ Error string }
		if c.Refused != nil && json.Unmarshal(text, &reply) == nil && reply.Error != "" {
			return fmt.Errorf("%w: %s", c.Refused, strings.TrimPrefix(reply.Error, c.Refused.Error()+": "))
		}
		return fmt.Errorf("%s returned %s: %s", url, res.Status, text)
	}
	if err != nil || out == nil || wantsRaw {
		return err
	}
	return json.Unmarshal(text, out)
}
