package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func Example() {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, "data: {}\n\ndata: {}\n\ndata: [DONE]\n\n")
	}))
	defer server.Close()
	client := openai.NewClient(option.WithAPIKey("key"))
	fmt.Println(serve(&client, strings.NewReader(`{"id": 7, "stream": true, "url": "`+server.URL+`"}`)))
	// Output:
	// {"error":"","event":"began","id":7}
	// {"error":"","event":"ended","id":7}
	// <nil>
}
