// Package modelconfig derives from Triton's model configurations how a server schedules a model's requests, and
// what format they have.
//
// resume.ChooseProfile then chooses a model's profile by that format.
package modelconfig

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// maxBatch bounds a configured concurrency, far above any real one.
	maxBatch = 1 << 16

	// maxSteps bounds the models of one ensemble, including those of nested ensembles.
	maxSteps = 256
)

// Layout describes how a model's requests are run. The zero value says nothing.
type Layout struct {
	// Batch is the number of requests that run at once, or 0 if a backend decides that itself.
	Batch int
	// Engine is the model that determines Batch: the model itself, or the widest step of an ensemble.
	Engine core.ModelName
	// Steps lists the models in whose queues a request may wait, including the model itself.
	Steps []core.ModelName
	// Sequences means that a step uses the sequence batcher.
	Sequences bool
	// OwnQueue means that the queue of a step has priorities, a timeout or a maximum length.
	OwnQueue bool
	Format   Format

	// A Python model can call others (business logic scripting, or BLS), which its configuration does not list.
	mentions  []core.ModelName // the values of its parameters
	generates bool             // it maps text_input to text_output
}

// Calls returns the one of a pod's LLM engines that the model uses, or "" if there is none or several.
func (l *Layout) Calls(engines []core.ModelName) core.ModelName {
	named := slices.DeleteFunc(slices.Clone(engines), func(engine core.ModelName) bool {
		return !slices.Contains(l.Steps, engine) && !slices.Contains(l.mentions, engine)
	})
	if len(named) == 0 && l.generates {
		named = engines
	}
	if len(named) != 1 {
		return ""
	}
	return named[0]
}

// Resolve returns the layout of a model. fetch returns the JSON configuration of that model or of one that it uses.
// It is called first for the model itself, and then for the others in a fixed order.
func Resolve(model core.ModelName, fetch func(core.ModelName) ([]byte, error)) (Layout, error) {
	l := Layout{Steps: []core.ModelName{model}}
	var configs []*config
	for i := 0; i < len(l.Steps); i++ {
		name := l.Steps[i]
		c, err := load(name, fetch)
		if err != nil {
			return Layout{}, err
		}
		configs = append(configs, c)
		for _, step := range c.Ensemble.Step {
			if !slices.Contains(l.Steps, step.Model) {
				l.Steps = append(l.Steps, step.Model)
			}
			if len(l.Steps) > maxSteps {
				return Layout{}, fmt.Errorf("ensemble %q has more than %d steps; set its slots", string(model), maxSteps)
			}
		}
		if len(c.Ensemble.Step) == 0 {
			l.addStep(name, c)
		}
	}
	if name := configs[0].callee(); name != "" {
		c, err := load(name, fetch)
		if err != nil {
			return Layout{}, err
		}
		configs = append(configs, c)
	}
	l.Format = formatOf(configs[0], configs[1:])
	return l, nil
}

func load(name core.ModelName, fetch func(core.ModelName) ([]byte, error)) (*config, error) {
	text, err := fetch(name)
	if err != nil {
		return nil, err
	}
	c := new(config)
	if err := json.Unmarshal(text, c); err != nil {
		return nil, fmt.Errorf("decode the configuration of model %q: %w", string(name), err)
	}
	return c, nil
}

func (l *Layout) addStep(name core.ModelName, c *config) {
	const unbounded = maxBatch + 1
	if batch := c.batch(); l.Engine == "" || cmp.Or(batch, unbounded) > cmp.Or(l.Batch, unbounded) {
		l.Engine, l.Batch = name, batch
	}
	l.Sequences = l.Sequences || c.Sequence != nil
	if c.Dynamic != nil && c.isTensorRTLLM() {
		c.Dynamic.Policy.Length = 0 // it limits a queue inside the engine, which no gauge shows
	}
	l.OwnQueue = l.OwnQueue || c.Dynamic.hasPolicy()
	if c.Backend != "python" {
		return
	}
	for _, parameter := range c.Parameters {
		l.mentions = append(l.mentions, parameter.Value)
	}
	if slices.Contains(c.Input, tensor{"text_input"}) && slices.Contains(c.Output, tensor{"text_output"}) {
		l.generates = true
	}
}

// config holds the fields used from a model's configuration, as Triton has completed it.
type config struct {
	Backend      string   `json:"backend"`
	MaxBatchSize int32    `json:"max_batch_size"`
	Input        []tensor `json:"input"`
	Output       []tensor `json:"output"`
	Instances    []struct {
		Count   int32   `json:"count"`
		GPUs    []int32 `json:"gpus"`
		Passive bool    `json:"passive"`
	} `json:"instance_group"`
	Dynamic  *batcher `json:"dynamic_batching"`
	Sequence *struct {
		Oldest struct {
			Candidates int32 `json:"max_candidate_sequences"`
		} `json:"oldest"`
	} `json:"sequence_batching"`
	Ensemble struct {
		Step []struct {
			Model core.ModelName `json:"model_name"`
		} `json:"step"`
	} `json:"ensemble_scheduling"`
	Transactions struct {
		Decoupled bool `json:"decoupled"`
	} `json:"model_transaction_policy"`
	Parameters map[string]struct {
		Value core.ModelName `json:"string_value"`
	} `json:"parameters"`
}

// isTensorRTLLM reports whether the model is a TensorRT-LLM engine, on its own backend or on Python's.
func (c *config) isTensorRTLLM() bool {
	return c.Backend == "tensorrtllm" || c.Parameters["gpt_model_path"].Value != ""
}

// batcher is the configuration of the dynamic batcher. Triton writes some 64-bit numbers as strings.
type batcher struct {
	Levels json.Number `json:"priority_levels"`
	Policy struct {
		Timeout  json.Number `json:"default_timeout_microseconds"`
		Override bool        `json:"allow_timeout_override"`
		Length   uint32      `json:"max_queue_size"`
	} `json:"default_queue_policy"`
}

// hasPolicy reports whether the queue is more than first in, first out. b may be nil.
func (b *batcher) hasPolicy() bool {
	isSet := func(n json.Number) bool { return n != "" && n != "0" }
	if b == nil {
		return false
	}
	return isSet(b.Levels) || isSet(b.Policy.Timeout) || b.Policy.Override || b.Policy.Length > 0
}

type tensor struct {
	Name string `json:"name"`
}

// batch returns the number of requests that the model runs at once, or 0 if its instances take further requests
// before they have responded.
func (c *config) batch() int {
	if c.Transactions.Decoupled || c.Backend == "tensorrtllm" || c.Backend == "vllm" {
		return 0
	}
	var instances int64
	for _, group := range c.Instances {
		if !group.Passive {
			instances += int64(max(1, group.Count)) * int64(max(1, len(group.GPUs))) // count applies to each GPU
		}
	}
	var each int32 // without a batcher, an instance runs one request whatever max_batch_size is
	switch {
	case c.Sequence != nil:
		each = cmp.Or(c.Sequence.Oldest.Candidates, c.MaxBatchSize)
	case c.Dynamic != nil:
		each = c.MaxBatchSize
	}
	return int(min(min(instances, maxBatch)*int64(max(1, each)), maxBatch))
}
