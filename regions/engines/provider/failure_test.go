package provider

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/formats/sse"
)

func FuzzParseFailure(f *testing.F) {
	const secret, hidden = "s3cret", "{502 the hosted provider failed  }"
	p := &provider{Config: Config{Credential: secret}}
	for name, c := range map[string]struct {
		status     int
		body, want string // want has the corrected status and the client's error
	}{
		"OpenAI, long prompt": {400, `{"error":{"message":"too long","type":"invalid_request_error","param":"messages","code":"context_length_exceeded"}}`,
			"400 {400 too long messages context_length_exceeded}"},
		"OpenAI, no balance":     {429, `{"error":{"message":"x","type":"insufficient_quota","param":null,"code":"insufficient_quota"}}`, "402 " + hidden},
		"OpenAI, event":          {200, `{"error":{"message":"x","type":"server_error","param":null,"code":null}}`, "502 " + hidden},
		"OpenRouter":             {200, "\n  \n" + `{"error":{"code":429,"message":"x"},"user_id":"u"}`, "429 " + hidden},
		"Gemini, expired key":    {400, `[{"error":{"code":400,"message":"API key expired.","status":"INVALID_ARGUMENT"}}]`, "401 " + hidden},
		"xAI, wrong key":         {400, `{"code":"invalid argument","error":"Incorrect API key provided"}`, "401 " + hidden},
		"Groq, account":          {413, `{"error":{"message":"too large in organization acme","code":"c"}}`, "413 " + hidden},
		"a quoted field":         {400, `{"error":{"message":"unknown: API key expired"}}`, "400 " + hidden},
		"Anthropic, spend limit": {400, `{"type":"error","error":{"type":"invalid_request_error","message":"You have reached your specified workspace API usage limits."}}`, "401 " + hidden},
		"LiteLLM, budget":        {400, `{"error":{"message":"Budget has been exceeded! Current cost: 5"}}`, "400 " + hidden},
		"a quoted project":       {400, `{"error":{"message":"Project 'a' isn't allowed"}}`, "400 " + hidden},
		"a thinking budget":      {400, `{"error":{"message":"The thinking budget 9 is invalid"}}`, "400 {400 The thinking budget 9 is invalid  }"},
		"a tool's property":      {400, `{"error":{"message":"Invalid schema: 'team' is missing"}}`, "400 {400 Invalid schema: 'team' is missing  }"},
		"identifiers":            {422, `{"message":"top_k s3cret org-1a https://a.test/b"}`, "422 {422 top_k [redacted] [redacted] [redacted]  }"},
		"a page":                 {503, `<html>`, "503 " + hidden},
		"a null error":           {200, `{"error":null,"choices":[]}`, ""},
		"an empty error":         {200, `{"error":{},"message":"ok"}`, ""},
		"an error as output":     {200, `{"choices":[{"text":"{\"error\":\"x\"}"}]}`, ""},
	} {
		f.Add(c.status, c.body)
		got := ""
		if failed := p.parseFailure(c.status, []byte(c.body), false); failed != nil {
			got = fmt.Sprint(failed.Status, *failed.forClient())
		}
		if got != c.want {
			f.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
	f.Fuzz(func(t *testing.T, status int, body string) {
		if failed := p.parseFailure(status, []byte(body), false); failed != nil && strings.Contains(fmt.Sprint(failed.Error), secret) {
			t.Errorf("the credential is in %v", failed.Error)
		}
	})
}

func FuzzEventFilter(f *testing.F) {
	f.Add(": wait\r\n\r\ndata: {\"text\":\"error\"}\n\ndata: [DONE]")
	f.Add("data: {\"error\":\"x\"}\n\n")
	f.Fuzz(func(t *testing.T, stream string) {
		c := &Claim{set: &Set{opts: Options{Now: time.Now}}, choice: &choice{provider: new(provider), health: newHealth()}}
		from := io.NopCloser(iotest.OneByteReader(strings.NewReader(stream)))
		got, err := io.ReadAll(&eventFilter{ReadCloser: from, claim: c, events: sse.NewSplitter(maxEvent)})
		if isChanged := string(got) != stream && !c.Failed(); err != nil || isChanged {
			t.Errorf("got %q, %v", got, err)
		}
	})
}
