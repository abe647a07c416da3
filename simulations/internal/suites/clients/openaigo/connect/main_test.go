package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A stream that ends without a finish reason must not pass for complete.
func Example() {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, `data: {"choices":[{"delta":{"content":"Hello"}}]}`+"\n\ndata: [DONE]\n\n")
	}))
	defer server.Close()
	client := openai.NewClient(option.WithAPIKey("key"), option.WithBaseURL(server.URL))
	fmt.Println(stream(&client, &job{}, "greet"))
	// Output:
	// {"prompt":"greet","text":"Hello"}
	// the stream has no finish reason
}
