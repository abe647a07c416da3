// Package requester requests generated text over HTTP or gRPC, for load tests and for tests that compare it with the
// simulated pod's. It never retries.
package requester

import (
	"context"
	"net"
)

// Requester requests text over one protocol.
type Requester interface {
	// Generate sends one request. With an error, it returns what had arrived until then.
	Generate(ctx context.Context, q Request) (Response, error)
	Close()
}

// DialFunc opens a connection, like [net.Dialer.DialContext].
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// Request describes the text to generate.
type Request struct {
	Model, Prompt string
	Tokens        int
	// Fields holds additional fields of a chat.
	Fields map[string]any
	// Body, if set, is posted to Path in place of a request that has the fields above. Only HTTP requesters can send it.
	Body []byte
	Path string
	// Header holds additional headers, or gRPC metadata.
	Header map[string]string
	// OnText, if set, is called whenever output arrives, which includes reasoning and tool calls.
	OnText func()
}

// Response is the outcome of one request.
type Response struct {
	Text    string
	Resumed bool
	// Tokens is the engine's count of output tokens. Without one, it is a lower bound.
	Tokens int
}

// addOutput records an event of the response to q. Its text may be empty.
func (a *Response) addOutput(q Request, text string, hasOther bool) {
	if text == "" && !hasOther {
		return
	}
	a.Text += text
	a.Tokens++
	if q.OnText != nil {
		q.OnText()
	}
}
