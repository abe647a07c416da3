package provider

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
)

// engineFields tune the sampling or scheduling of self-hosted engines. OpenAI's API has none of them.
var engineFields = []string{
	"top_k", "min_p", "typical_p", "repetition_penalty", "repeat_penalty", "length_penalty", "min_tokens", "ignore_eos",
	"stop_token_ids", "chat_template_kwargs", "cache_prompt", "keep_alive", "priority", "request_id", "rid",
}

// presets holds the defaults for each kind of service. OpenAI's reasoning models refuse max_tokens.
var presets = map[string]Config{
	"":           {},
	"compatible": {Drop: engineFields},
	"openai":     {Drop: engineFields, Rename: map[string]string{"max_tokens": "max_completion_tokens"}},
	"azure":      {Drop: engineFields, Rename: map[string]string{"max_tokens": "max_completion_tokens"}, Header: "Api-Key"},
}

// validateFields is the part of [Config.Validate] for the settings that change a body.
func (c *Config) validateFields() (setting string, err error) {
	const essential = "%q determines the form or length of the response; remove it, so that a refusal reaches the client"
	if _, known := presets[c.Preset]; !known {
		return "preset", fmt.Errorf("%q is not a preset; write openai, azure or compatible", c.Preset)
	}
	for _, name := range c.Drop {
		if backends.ShapesResponse(name) || backends.LimitsOutput(name) {
			return "drop", fmt.Errorf(essential, name)
		}
	}
	for _, from := range slices.Sorted(maps.Keys(c.Rename)) {
		for _, name := range []string{from, c.Rename[from]} {
			if !backends.IsFieldName(name) {
				return "rename", fmt.Errorf("%q is not the name of a field; set name and as, like max_tokens", name)
			}
			if backends.ShapesResponse(name) {
				return "rename", fmt.Errorf(essential, name)
			}
		}
	}
	return "", nil
}

// fieldName returns the provider's name for a field, or "" if it is dropped. Only chats have their fields renamed.
func (c *Config) fieldName(name string, isChat bool) string {
	preset := presets[c.Preset]
	if renamed := cmp.Or(c.Rename[name], preset.Rename[name]); renamed != "" && isChat {
		return renamed
	}
	if slices.Contains(c.Drop, name) || slices.Contains(preset.Drop, name) {
		return ""
	}
	return name
}

// WriteBody copies a request's valid JSON object with the provider's names for the model and the fields. Of two fields
// that get the same name, the first that is not null is sent.
func (c *Claim) WriteBody(to io.Writer, from *io.SectionReader, isChat bool) error {
	written := map[string]bool{} // has an entry for each new name
	for _, name := range slices.AppendSeq(slices.Collect(maps.Values(c.Rename)), maps.Values(presets[c.Preset].Rename)) {
		written[name] = false
	}
	out := bufio.NewWriter(to) // keeps its first error for Flush
	model, _ := json.Marshal(c.Models[c.model])
	fmt.Fprintf(out, `{"model":%s`, model)
	copyMember := func(m peek.Member) error {
		name := c.fieldName(m.Name, isChat)
		if isWritten, isNewName := written[name]; isNewName {
			if isWritten || m.First == 'n' {
				return nil
			}
			written[name] = true
		}
		switch {
		case name == m.Name && name != "model":
			fmt.Fprint(out, ",")
		case name == "" || name == "model":
			return nil
		default:
			fmt.Fprintf(out, ",%q:", name)
			m.Start = m.Value
		}
		_, err := out.ReadFrom(io.NewSectionReader(from, m.Start, m.End-m.Start))
		return err
	}
	_, err := io.Copy(&peek.Object{Member: copyMember}, from)
	return cmp.Or(err, out.WriteByte('}'), out.Flush())
}
