package main

import (
	"net/http"
	"time"
)

// The defaults of OpenAI's Python SDK.
const (
	connectTimeout  = 5 * time.Second
	idleTimeout     = 5 * time.Second
	idleConnections = 100
	maxRetries      = 2
	firstBackoff    = 500 * time.Millisecond
)

func newSDKClient(d dialer, key string) *http.Client {
	transport := &http.Transport{
		DialContext:         d.dial,
		MaxIdleConnsPerHost: idleConnections,
		IdleConnTimeout:     idleTimeout,
		DisableCompression:  true,
	}
	return &http.Client{Transport: sdkTransport{next: transport, key: key}}
}

// sdkTransport adds the API key, and retries a request whose stream has not begun.
type sdkTransport struct {
	next http.RoundTripper
	key  string
}

func (t sdkTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	defer request.Body.Close()
	for retry := 0; ; retry++ {
		response, err := t.sendCopy(request)
		if retry == maxRetries || request.Context().Err() != nil {
			return response, err
		}
		if err == nil {
			if response.StatusCode < http.StatusInternalServerError && response.StatusCode != http.StatusTooManyRequests {
				return response, nil
			}
			_ = response.Body.Close() // the retry replaces this response
		}
		time.Sleep(firstBackoff << retry)
	}
}

func (t sdkTransport) sendCopy(request *http.Request) (*http.Response, error) {
	body, err := request.GetBody()
	if err != nil {
		return nil, err
	}
	attempt := request.Clone(request.Context())
	attempt.Body = body
	if t.key != "" {
		attempt.Header.Set("Authorization", "Bearer "+t.key)
	}
	return t.next.RoundTrip(attempt)
}
