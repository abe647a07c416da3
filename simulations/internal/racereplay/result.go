package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

// A result describes one call. The times of an unfinished call are its wait until it was cut off.
type result struct {
	Due          seconds `json:"due"`  // since the start of the lane
	Late         seconds `json:"late"` // from then until it was sent
	TTFT         seconds `json:"ttft"`
	Duration     seconds `json:"duration"`
	PromptTokens int     `json:"prompt_tokens"`
	CachedTokens int     `json:"cached_tokens"`
	Unfinished   bool    `json:"unfinished"`
	Error        string  `json:"error"`
	Conversation string  `json:"conversation"`
	Kind         string  `json:"kind"`
	Region       string  `json:"region"` // of the pod, if its usage names one
}

// measure sends a chat that is due, and records the outcome.
func (r *result) measure(ctx context.Context, client *http.Client, url string, body []byte, due time.Time) {
	r.Late = since(due)
	sent := time.Now()
	err := r.exchange(ctx, client, url, body, sent)
	r.Duration = since(sent)
	r.TTFT = cmp.Or(r.TTFT, r.Duration)
	switch {
	case err == nil:
	case ctx.Err() != nil:
		r.Unfinished = true
	default:
		r.Error = err.Error()
	}
}

func (r *result) exchange(ctx context.Context, client *http.Client, url string, body []byte, sent time.Time) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url+"/v1/chat/completions", bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(response.Body, 200)) // the status is enough
		return fmt.Errorf("status %d: %s", response.StatusCode, text)
	}
	return r.readStream(response.Body, sent)
}

// readStream also reads an unstreamed response, which is one line.
func (r *result) readStream(stream io.Reader, sent time.Time) error {
	var usageEvent []byte
	lines := bufio.NewScanner(stream)
	for lines.Scan() {
		event := bytes.TrimPrefix(lines.Bytes(), []byte("data:"))
		switch {
		case bytes.Contains(event, []byte(`"error":{`)):
			return fmt.Errorf("error event: %s", event)
		case bytes.Contains(event, []byte(`"prompt_tokens"`)):
			usageEvent = append(usageEvent[:0], event...)
		}
		if r.TTFT == 0 && bytes.Contains(event, []byte(`"content"`)) {
			r.TTFT = since(sent)
		}
	}
	if err := lines.Err(); err != nil {
		return err
	}
	return r.readUsage(usageEvent)
}

func (r *result) readUsage(event []byte) error {
	var parsed struct {
		Usage struct {
			Region  string
			Prompt  int `json:"prompt_tokens"`
			Details struct {
				Cached int `json:"cached_tokens"`
			} `json:"prompt_tokens_details"`
		}
	}
	if json.Unmarshal(event, &parsed) != nil {
		return errors.New("the stream has no usage")
	}
	r.Region = parsed.Usage.Region
	r.PromptTokens = parsed.Usage.Prompt
	r.CachedTokens = parsed.Usage.Details.Cached
	return nil
}
