// Command racereplay sends the same chats to several routers at once, for make bench-routing and bench-regions.
// It reads a plan from one JSON file, and writes each router's results to another.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 2 {
		return errors.New("usage: racereplay PLAN.json RESULTS.json")
	}
	text, err := os.ReadFile(args[0])
	if err != nil {
		return err
	}
	var p plan
	if err := json.Unmarshal(text, &p); err != nil {
		return fmt.Errorf("%s: %w", args[0], err)
	}
	client := &http.Client{Transport: &http.Transport{
		MaxIdleConnsPerHost: 4096,
		IdleConnTimeout:     20 * time.Second,
		DisableCompression:  true,
	}}
	results, err := json.Marshal(p.replay(context.Background(), client))
	if err != nil {
		return err
	}
	return os.WriteFile(args[1], results, 0o600)
}
