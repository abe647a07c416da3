package fields

import (
	"bytes"
	"encoding/json"
	"io"
	"reflect"
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
)

// chunked is a body that is written in parts of three bytes.
type chunked []byte

func (b chunked) Length() int64 { return int64(len(b)) }

func (b chunked) WriteRange(w io.Writer, start, end int64) error {
	for part := range slices.Chunk(b[start:end], 3) {
		if _, err := w.Write(part); err != nil {
			return err
		}
	}
	return nil
}

// engineRequest is a request as an engine decodes it.
type engineRequest struct {
	Model               json.RawMessage `json:"model"`
	Stream              json.RawMessage `json:"stream"`
	LoraPath            json.RawMessage `json:"lora_path"`
	N                   json.RawMessage `json:"n"`
	MaxTokens           json.RawMessage `json:"max_tokens"`
	MaxCompletionTokens json.RawMessage `json:"max_completion_tokens"`
	Messages            json.RawMessage `json:"messages"`
	Prompt              json.RawMessage `json:"prompt"`
	Tools               json.RawMessage `json:"tools"`
	Documents           json.RawMessage `json:"documents"`
	RID                 json.RawMessage `json:"rid"`
	Priority            json.RawMessage `json:"priority"`
}

// lastKeyWins decodes a body as Python does: names match exactly, and the last duplicate counts.
func lastKeyWins(t *testing.T, body []byte) (members map[string]json.RawMessage, r engineRequest) {
	if err := json.Unmarshal(body, &members); err != nil {
		t.Fatalf("%q: %v", body, err)
	}
	for field, value := range reflect.ValueOf(&r).Elem().Fields() {
		value.SetBytes(members[field.Tag.Get("json")])
	}
	return members, r
}

// as decodes a value, and reports whether it has that type.
func as[T any](raw json.RawMessage) (value T, ok bool) {
	ok = json.Unmarshal(raw, &value) == nil && string(raw) != "null"
	return value, ok
}

// FuzzEnginesReadTheSameRequest compares the gateway's reading of each body that it accepts with that of an engine
// written in Go, and with that of one written in Python.
func FuzzEnginesReadTheSameRequest(f *testing.F) {
	for _, seed := range []string{
		`{"model":"a","stream":true,"n":2,"max_tokens":5,"messages":[{"content":"hi"}],"tools":[1],"lora_path":["x",null]}`,
		`{"model":"a","Model":"b"}`, `{"\u017ftream":true}`, `{"max_to\u212aens":9}`, `{"max_tokens":5,"max_tokens":null}`,
		`{"prompt":"a","PROMPT":"bb"}`, `{"lora_path":"a","lora\u005fpath":"b"}`, `{"N":9}`, `{"max_completion_tokens":-1,"max_tokens":1}`,
		` { "rid" : "1" , "priority":1, "documents":"d", "ttl":{} } `, `{"nvext":{"agent_hints":{"priority":1},"dp_rank":0},"x":1}`,
		`{"Model":"a","Messages":[1],"Max_Tokens":3,"RID":"1"}`, `{"tools":[1],"model":"a","Tools":[1] ,"model":"a" }`,
	} {
		f.Add([]byte(seed))
		f.Add([]byte("\uFEFF" + seed))
	}
	f.Fuzz(func(t *testing.T, received []byte) {
		var normal bytes.Buffer
		body := received
		if new(Request).ScanJSON(chunked(received), new(peek.Object)) != nil && Normalize(&normal, chunked(received), nil) == nil {
			body = normal.Bytes()
		}
		var o peek.Object
		ours := Request{Allows: func(string, Kind) bool { return false }}
		if ours.ScanJSON(chunked(body), &o) != nil || !o.Enough() || !bytes.Contains(body, []byte(":")) {
			return
		}
		var sent bytes.Buffer
		if err := ours.WriteEdited(&sent, chunked(body)); err != nil {
			t.Fatal(err)
		}
		kept, inPython := lastKeyWins(t, sent.Bytes())
		inGo, _ := as[engineRequest](sent.Bytes())
		if !reflect.DeepEqual(inGo, inPython) || inGo.RID != nil || inGo.Priority != nil {
			t.Fatalf("Go reads %q, and Python %q", inGo, inPython)
		}
		direct, _ := as[engineRequest](bytes.TrimPrefix(received, []byte(byteOrderMark)))
		direct.RID, direct.Priority = nil, nil
		if !reflect.DeepEqual(direct, inGo) {
			t.Fatalf("Go reads %q, and without the gateway %q", inGo, direct)
		}
		original, _ := lastKeyWins(t, bytes.TrimPrefix(body, []byte("\uFEFF")))
		for name, value := range original {
			if kind := kinds[name]; !kind.Guarded() && kind != Nested && !bytes.Equal(kept[name], value) {
				t.Errorf("%q changed from %q to %q", name, value, kept[name])
			}
		}
		if model, _ := as[string](inGo.Model); model != o.Model {
			t.Errorf("the model is %q, not %q", model, o.Model)
		}
		if stream, ok := as[bool](inGo.Stream); (ok || inGo.Stream == nil) && stream != o.Stream {
			t.Errorf("stream is %v", stream)
		}
		adapters, _ := as[[]string](inGo.LoraPath)
		adapter, _ := as[string](inGo.LoraPath)
		for _, name := range append(adapters, adapter) {
			if name != "" && ours.Forbidden == "" && !slices.Contains(ours.Adapters, name) {
				t.Errorf("the adapter %q is not among %q", name, ours.Adapters)
			}
		}
		checkSize(t, &ours, body, &inGo)
	})
}

// checkSize checks that the gateway counts all of a request. It may count more, for the fields of other engines.
func checkSize(t *testing.T, ours *Request, body chunked, theirs *engineRequest) {
	if n, _ := as[int](theirs.N); min(n, MaxCount) > ours.Samples {
		t.Errorf("n is %d, not %d", n, ours.Samples)
	}
	for name, raw := range map[string]json.RawMessage{"max_tokens": theirs.MaxTokens, "max_completion_tokens": theirs.MaxCompletionTokens} {
		limit, ok := as[int64](raw)
		covered := ours.MaxTokens() == 0 || limit > 0 && min(limit, MaxCount) <= ours.MaxTokens()
		if _, stated := as[json.RawMessage](raw); ok && !covered || !stated && ours.States(name) {
			t.Errorf("%s is %q, not %d", name, raw, ours.MaxTokens())
		}
	}
	var counted bytes.Buffer
	ours.WriteText(&counted, body, Context)
	ours.WriteText(&counted, body, Prompt)
	size := 0
	for _, raw := range []json.RawMessage{theirs.Messages, theirs.Prompt, theirs.Tools, theirs.Documents} {
		if _, ok := as[json.RawMessage](raw); !ok {
			continue
		}
		if size += len(raw); size > counted.Len() || !bytes.Contains(counted.Bytes(), raw) {
			t.Errorf("%q is not counted in %q", raw, &counted)
		}
	}
}

// FuzzOllamaReadsTheSameRequest is like FuzzEnginesReadTheSameRequest for the fields of Ollama's own API.
func FuzzOllamaReadsTheSameRequest(f *testing.F) {
	for _, seed := range []string{
		`{"options":{"num_predict":5,"num_gpu":0},"keep_alive":"0s","prompt":"a"}`, `{"Options":{"Num_Predict":5}}`, `{"num_predict":5}`,
		`{"options":{"num_predict":5},"options":{"num_predict":-1}}`, `{"extra_body":{"options":{"num_predict":5}}}`,
		`{"options":{"extra_body":{"num_predict":5}}}`, `{"options":{"num_predict":0.5,"options":{}}}`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, received []byte) {
		var normal, sent bytes.Buffer
		var o peek.Object
		ours := Request{Own: Ollama, Allows: func(string, Kind) bool { return false }}
		if Normalize(&normal, chunked(received), Ollama) != nil || ours.ScanJSON(chunked(normal.Bytes()), &o) != nil || !o.Enough() {
			return
		}
		if err := ours.WriteEdited(&sent, chunked(normal.Bytes())); err != nil {
			t.Fatal(err)
		}
		theirs, ok := as[struct {
			Options   map[string]any  `json:"options"`
			KeepAlive json.RawMessage `json:"keep_alive"`
		}](sent.Bytes())
		if !ok {
			return // Ollama refuses it
		}
		if theirs.KeepAlive != nil || theirs.Options["num_gpu"] != nil {
			t.Errorf("a control passed in %q", &sent)
		}
		if !ours.States(OllamaLimit) || ours.MaxTokens() == 0 {
			return
		}
		switch limit := theirs.Options[OllamaLimit].(type) {
		case nil:
			t.Errorf("Ollama finds no limit in %q", &sent)
		case float64:
			if limit < 1 || int64(min(limit, MaxCount)) > ours.MaxTokens() {
				t.Errorf("the limit is %v, not %d", limit, ours.MaxTokens())
			}
		}
	})
}

// FuzzUser compares the name that the gateway reads with the one that encoding/json does.
func FuzzUser(f *testing.F) {
	for _, seed := range []string{`"ann"`, ` "\u00e9\n" `, `7`, `null`, `{"user_id":"a"}`, `""`, `"`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		want, isText := as[string]([]byte(value))
		for _, text := range []string{`{"user":` + value + `}`, `{"n":1,"metadata":{"user_id":` + value + `}}`} {
			r := Request{User: new(User)}
			err := r.ScanJSON(chunked(text), new(peek.Object))
			if err == nil && isText && len(value) <= maxUser && r.User.Name() != withoutSession(want) {
				t.Errorf("%s: got %q, want %q", text, r.User.Name(), want)
			}
		}
	})
}
