package triton

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/modelconfig"
)

// metadata holds the fields used from a KServe model metadata response.
type metadata struct {
	Versions []string `json:"versions"`
	Inputs   []input  `json:"inputs"`
}

type input struct {
	Name string `json:"name"`
}

// hasInput reports whether the model has the named input.
func (m *metadata) hasInput(name string) bool { return slices.Contains(m.Inputs, input{name}) }

// version returns the highest version, which Triton serves by default.
func (m *metadata) version() (uint32, error) {
	if len(m.Versions) == 0 {
		return 0, errors.New("the model has no versions")
	}
	var highest uint64
	for _, v := range m.Versions {
		n, err := strconv.ParseUint(v, 10, 32)
		if err != nil {
			return 0, fmt.Errorf("model version %.20q is not a number", v)
		}
		highest = max(highest, n)
	}
	return uint32(highest), nil
}

// Fingerprint returns a model's highest version and a hash of its
// configuration, as auto-completed by Triton. Pods that serve the same model
// get the same fingerprint.
//
// The hash omits settings that vary between machines without affecting output:
// placement (instance_group, the parameter gpu_device_ids), batching
// (dynamic_batching), warm-up and caching (model_warmup, response_cache,
// optimization) and version_policy. It also omits default values, so a newer
// Triton with more settings still matches. Everything else counts, notably
// parameters, which holds the backend's engine and options. Different weights
// under the same version and configuration are not detected.
//
// The hash includes the versions and configurations of an ensemble's steps, and
// of the engine that TensorRT-LLM's BLS model calls.
//
// The hash is never 0. A status other than 200 yields a [*StatusError].
func (c *Client) Fingerprint(ctx context.Context, at netip.AddrPort, model core.ModelName) (core.Fingerprint, error) {
	mark, err := c.fingerprint(ctx, at, model)
	if err != nil {
		return core.Fingerprint{}, fmt.Errorf("fetch fingerprint from pod %s, model %q: %w", core.PlainAddr(at), string(model), err)
	}
	return mark, nil
}

func (c *Client) fingerprint(ctx context.Context, at netip.AddrPort, model core.ModelName) (mark core.Fingerprint, err error) {
	_, err = modelconfig.Resolve(model, func(name core.ModelName) ([]byte, error) {
		version, config, err := c.describe(ctx, at, "/v2/models/"+url.PathEscape(string(name)))
		if err != nil {
			return nil, err
		}
		isStep := mark.ConfigHash != 0
		hash, err := hashConfig(config, isStep)
		if isStep {
			mark.ConfigHash = hashOf(fmt.Append(nil, mark.ConfigHash, version, hash))
		} else {
			mark = core.Fingerprint{Version: version, ConfigHash: hash}
		}
		return config, err
	})
	return mark, err
}

// describe fetches a model's highest version and its configuration.
func (c *Client) describe(ctx context.Context, at netip.AddrPort, path string) (version uint32, config []byte, err error) {
	meta, err := c.metadata(ctx, at, path)
	if err != nil {
		return 0, nil, err
	}
	if version, err = meta.version(); err != nil {
		return 0, nil, err
	}
	config, err = c.fetch(ctx, at, call{method: http.MethodGet, path: path + "/config"})
	return version, config, err
}

// metadata fetches a model's metadata.
func (c *Client) metadata(ctx context.Context, at netip.AddrPort, path string) (*metadata, error) {
	body, err := c.fetch(ctx, at, call{method: http.MethodGet, path: path})
	if err != nil {
		return nil, err
	}
	meta := &metadata{}
	if err := json.Unmarshal(body, meta); err != nil {
		return nil, fmt.Errorf("decode model metadata as JSON: %w", err)
	}
	return meta, nil
}

// placement lists the settings that may differ between pods serving the same
// model.
var placement = []string{"instance_group", "dynamic_batching", "model_warmup", "response_cache", "optimization", "version_policy"}

// enginePaths lists the parameters that name a TensorRT-LLM engine's weights. Its others tune it for a machine.
var enginePaths = []string{"gpt_model_path", "encoder_model_path", "tokenizer_dir"}

// hashConfig returns the FNV-1a hash of a configuration's JSON, with sorted
// keys and no whitespace. It is not cryptographic.
func hashConfig(text []byte, isStep bool) (uint64, error) {
	var config map[string]any
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber() // hash numbers as written, without float64 rounding
	if err := d.Decode(&config); err != nil {
		return 0, fmt.Errorf("decode model configuration as JSON: %w", err)
	}
	if config["name"] == nil {
		return 0, errors.New("the model's configuration has no name")
	}
	for _, key := range placement {
		delete(config, key)
	}
	if parameters, ok := config["parameters"].(map[string]any); ok {
		delete(parameters, "gpu_device_ids")
		if isStep && parameters["gpt_model_path"] != nil {
			maps.DeleteFunc(parameters, func(name string, _ any) bool { return !slices.Contains(enginePaths, name) })
		}
	}
	if isStep {
		delete(config, "max_batch_size")
	}
	canonical, err := json.Marshal(withoutDefaults(config))
	if err != nil {
		return 0, err
	}
	return hashOf(canonical), nil
}

func hashOf(text []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(text) // never fails
	return max(1, h.Sum64())
}

// withoutDefaults removes object members that have their proto3 default value.
// List items are kept, because their positions matter.
func withoutDefaults(v any) any {
	switch v := v.(type) {
	case map[string]any:
		maps.DeleteFunc(v, func(_ string, member any) bool { return isDefault(withoutDefaults(member)) })
	case []any:
		for i := range v {
			v[i] = withoutDefaults(v[i])
		}
	}
	return v
}

func isDefault(v any) bool {
	switch v := v.(type) {
	case nil:
		return true
	case bool:
		return !v
	case string:
		return v == ""
	case json.Number:
		return v == "0" || v == "0.0"
	case []any:
		return len(v) == 0
	case map[string]any:
		return len(v) == 0
	default:
		return false
	}
}
