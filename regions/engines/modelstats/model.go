// Package modelstats adds up the statistics that Triton pods keep for their models. Clients such as
// perf_analyzer subtract one reading from the next, so every reading must cover the same pods.
package modelstats

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

// Path is where Triton serves the statistics of all models.
const Path = "/v2/models/stats"

// Report is a response of Triton's statistics extension.
type Report struct {
	Models []Model `json:"model_stats"`
}

// Model holds the statistics of one version of a model.
type Model struct {
	Name          core.ModelName    `json:"name"`
	Version       string            `json:"version"`
	LastInference uint64            `json:"last_inference"`
	Inferences    uint64            `json:"inference_count"`
	Executions    uint64            `json:"execution_count"`
	Requests      stages            `json:"inference_stats"`
	Responses     map[string]stages `json:"response_stats"` // by position in the stream
	Batches       []batch           `json:"batch_stats"`
	Memory        []memory          `json:"memory_usage"`
}

// stages holds durations by name, such as "queue" and "compute_infer".
type stages map[string]duration

type duration struct {
	Count uint64 `json:"count"`
	Ns    uint64 `json:"ns"`
}

type batch struct {
	Size   uint64   `json:"batch_size"`
	Input  duration `json:"compute_input"`
	Infer  duration `json:"compute_infer"`
	Output duration `json:"compute_output"`
}

type memory struct {
	Type  string `json:"type"`
	ID    int64  `json:"id"`
	Bytes uint64 `json:"byte_size"`
}

// Parse parses a pod's response at [Path].
func Parse(body []byte) (Report, error) {
	var r Report
	if err := json.Unmarshal(body, &r); err != nil {
		return Report{}, fmt.Errorf("parse model statistics: %w", err)
	}
	return r, nil
}

// Proto encodes r as a ModelStatisticsResponse.
func (r Report) Proto() ([]byte, error) {
	text, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	var message inferencepb.ModelStatisticsResponse
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(text, &message); err != nil {
		return nil, err
	}
	return proto.Marshal(&message)
}

// Sum adds reports by model and version. The result is sorted and shares no memory with them.
func Sum(reports []Report) Report {
	type key struct {
		name    core.ModelName
		version string
	}
	sums := map[key]Model{}
	for _, report := range reports {
		for _, m := range report.Models {
			sum, ok := sums[key{m.Name, m.Version}]
			if !ok { // Triton's clients expect empty collections, not null
				sum = Model{Name: m.Name, Version: m.Version, Requests: stages{}, Responses: map[string]stages{}, Batches: []batch{}, Memory: []memory{}}
			}
			sum.add(m)
			sums[key{m.Name, m.Version}] = sum
		}
	}
	models := slices.AppendSeq([]Model{}, maps.Values(sums))
	slices.SortFunc(models, func(a, b Model) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(len(a.Version), len(b.Version)), cmp.Compare(a.Version, b.Version))
	})
	return Report{Models: models}
}

func (m *Model) add(other Model) {
	m.LastInference = max(m.LastInference, other.LastInference)
	m.Inferences += other.Inferences
	m.Executions += other.Executions
	m.Requests.add(other.Requests)
	for position, s := range other.Responses {
		if m.Responses[position] == nil {
			m.Responses[position] = stages{}
		}
		m.Responses[position].add(s)
	}
	for _, b := range other.Batches {
		i, found := slices.BinarySearchFunc(m.Batches, b.Size, func(b batch, size uint64) int { return cmp.Compare(b.Size, size) })
		if !found {
			m.Batches = slices.Insert(m.Batches, i, batch{})
		}
		sum := m.Batches[i]
		m.Batches[i] = batch{Size: b.Size, Input: sum.Input.plus(b.Input), Infer: sum.Infer.plus(b.Infer), Output: sum.Output.plus(b.Output)}
	}
	for _, used := range other.Memory {
		if i := slices.IndexFunc(m.Memory, func(u memory) bool { return u.Type == used.Type && u.ID == used.ID }); i >= 0 {
			m.Memory[i].Bytes += used.Bytes
		} else {
			m.Memory = append(m.Memory, used)
		}
	}
}

func (s stages) add(other stages) {
	for name, d := range other {
		s[name] = s[name].plus(d)
	}
}

func (d duration) plus(other duration) duration {
	return duration{Count: d.Count + other.Count, Ns: d.Ns + other.Ns}
}
