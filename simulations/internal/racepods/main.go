// Command racepods presents workers of NVIDIA Dynamo's mocker as vLLM pods, for make bench-routing.
// Its argument is a JSON file that lists the pods. Pods with the same address are the ranks of one server.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"
)

func main() {
	fmt.Fprintln(os.Stderr, serve(os.Args[1:]))
	os.Exit(1)
}

// serve runs the pods until one of them fails.
func serve(args []string) error {
	if len(args) != 1 {
		return errors.New("usage: racepods PODS.json")
	}
	text, err := os.ReadFile(args[0])
	if err != nil {
		return err
	}
	var configs []config
	if err := json.Unmarshal(text, &configs); err != nil {
		return fmt.Errorf("%s: %w", args[0], err)
	}
	if len(configs) == 0 {
		return fmt.Errorf("%s lists no pods", args[0])
	}
	client := &http.Client{Transport: &http.Transport{
		MaxIdleConnsPerHost: 4096,
		IdleConnTimeout:     20 * time.Second,
		DisableCompression:  true,
	}}
	failures := make(chan error, len(configs))
	servers := map[string]server{}
	for _, c := range configs {
		servers[c.Listen] = append(servers[c.Listen], &pod{config: c, client: client, rank: len(servers[c.Listen])})
	}
	for address, ranks := range servers {
		var handler http.Handler = ranks
		if len(ranks) == 1 {
			handler = ranks[0]
		}
		go func() { failures <- http.ListenAndServe(address, handler) }()
	}
	return <-failures
}
