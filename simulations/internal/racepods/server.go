package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
)

// A server has several pods behind one address, as the ranks of a data-parallel engine.
type server []*pod

func (s server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/metrics":
		for _, rank := range s {
			rank.ServeHTTP(w, r)
		}
	case "/server_info", "/get_server_info": // from which SMG learns the ranks
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"dp_size":%d,"model_path":%q,"served_model_name":%[2]q}`, len(s), s[0].Model)
	default:
		rank, err := s.rankOf(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		rank.open.Add(1)
		defer rank.open.Add(-1)
		rank.ServeHTTP(w, r)
	}
}

// rankOf returns the rank that a request names in its header or body. Like vLLM, it otherwise takes the least loaded.
func (s server) rankOf(r *http.Request) (*pod, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	var fields struct {
		Rank   json.Number `json:"data_parallel_rank"`
		Routed json.Number `json:"routed_dp_rank"`
	}
	_ = json.Unmarshal(body, &fields) // a request without a body names no rank
	named := cmp.Or(r.Header.Get("X-Data-Parallel-Rank"), string(fields.Rank), string(fields.Routed))
	if named == "" {
		return slices.MinFunc(s, func(a, b *pod) int { return cmp.Compare(a.open.Load(), b.open.Load()) }), nil
	}
	number, err := strconv.Atoi(named)
	if err != nil || number < 0 || number >= len(s) {
		return nil, fmt.Errorf("data_parallel_rank %s is out of range [0, %d)", named, len(s))
	}
	return s[number], nil
}
