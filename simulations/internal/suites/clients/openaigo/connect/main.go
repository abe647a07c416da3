// Command connect streams through rhumb connect with openai-go at its default settings. suites/connect describes the
// protocol.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"sync"

	"github.com/openai/openai-go/v3"
)

type job struct {
	Model   string
	Tokens  int64
	Prompts []string
}

func report(fields map[string]any) {
	line, _ := json.Marshal(fields) // strings and booleans cannot fail
	fmt.Println(string(line))
}

func stream(client *openai.Client, j *job, prompt string) error {
	chunks := client.Chat.Completions.NewStreaming(context.Background(), openai.ChatCompletionNewParams{
		Model:       j.Model,
		Messages:    []openai.ChatCompletionMessageParamUnion{openai.UserMessage(prompt)},
		MaxTokens:   openai.Int(j.Tokens),
		Temperature: openai.Float(0),
	})
	finished := false
	for chunks.Next() {
		choice := chunks.Current().Choices[0]
		finished = finished || choice.FinishReason != ""
		report(map[string]any{"prompt": prompt, "text": choice.Delta.Content})
	}
	if chunks.Err() == nil && !finished {
		return errors.New("the stream has no finish reason")
	}
	return chunks.Err()
}

func main() {
	client := openai.NewClient()
	report(map[string]any{"ready": true})
	var j job
	if err := json.NewDecoder(os.Stdin).Decode(&j); err != nil {
		log.Fatal(err)
	}
	var all sync.WaitGroup
	for _, prompt := range j.Prompts {
		all.Go(func() {
			if err := stream(&client, &j, prompt); err != nil {
				report(map[string]any{"prompt": prompt, "error": err.Error()})
				return
			}
			report(map[string]any{"prompt": prompt, "done": true})
		})
	}
	all.Wait()
}
