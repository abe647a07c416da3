// Command timeouts is openai-go with the settings of docs/clients.md, or its defaults: timeouts tuned|default KEY.
// suites/failover/clients.py describes the protocol.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"
)

type request struct {
	ID, Tokens int64
	URL, Model string
	Stream     bool
}

func tunedSettings() []option.RequestOption {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.DialContext = (&net.Dialer{Timeout: 2 * time.Second}).DialContext
	transport.Protocols = new(http.Protocols)
	transport.Protocols.SetHTTP2(true)
	transport.HTTP2 = &http.HTTP2Config{SendPingTimeout: 2 * time.Second, PingTimeout: 3 * time.Second}
	settings := []option.RequestOption{
		option.WithHTTPClient(&http.Client{Transport: transport}),
		option.WithMaxRetries(5),
	}
	return settings
}

func report(r request, event string, err error) {
	fields := map[string]any{"id": r.ID, "event": event, "error": ""}
	if err != nil {
		fields["error"] = err.Error()
	}
	line, _ := json.Marshal(fields) // strings and numbers cannot fail
	fmt.Println(string(line))
}

func send(client *openai.Client, r request) error {
	base := option.WithBaseURL(r.URL + "/v1")
	chat := openai.ChatCompletionNewParams{
		Model: r.Model, MaxTokens: openai.Int(r.Tokens),
		Messages: []openai.ChatCompletionMessageParamUnion{openai.UserMessage("Hello")},
	}
	if !r.Stream {
		_, err := client.Chat.Completions.New(context.Background(), chat, base)
		return err
	}
	stream := client.Chat.Completions.NewStreaming(context.Background(), chat, base)
	defer stream.Close()
	for first := true; stream.Next(); first = false {
		if first {
			report(r, "began", nil)
		}
	}
	return stream.Err()
}

// serve sends each request as soon as it is read, and returns when all have ended.
func serve(client *openai.Client, requests io.Reader) error {
	var running sync.WaitGroup
	defer running.Wait()
	for input := json.NewDecoder(requests); input.More(); {
		var r request
		if err := input.Decode(&r); err != nil {
			return err
		}
		running.Go(func() { report(r, "ended", send(client, r)) })
	}
	return nil
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: timeouts tuned|default KEY")
	}
	settings := []option.RequestOption{option.WithAPIKey(os.Args[2])}
	if os.Args[1] == "tuned" {
		settings = append(settings, tunedSettings()...)
	}
	client := openai.NewClient(settings...)
	if err := serve(&client, os.Stdin); err != nil {
		log.Fatal(err)
	}
}
