package resume

import (
	"bytes"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/rhumb-lb/rhumb/internal/formats/jsontext"
)

// maxStops is the maximum number of stop strings in a resumable request, and maxStop the maximum
// length of one in bytes. They bound the work of matching each string at every offset around an
// interruption. For comparison, OpenAI allows 4 stop strings.
const (
	maxStops = 64
	maxStop  = 1 << 10
)

// request is a client's request, parsed as far as resumption requires.
type request struct {
	profile  Profile
	dialect  *dialect
	unary    bool // the client wants a non-streaming response
	top      object
	nested   *object // the "parameters" object
	sampling *object // the decoded "sampling_parameters" string

	reason Reason
	detail string
	opaque bool // events cannot be assembled into one response
	many   bool // there may be several choices

	limit       int      // 0 if there is none
	limits      []string // names of the keys that set limit
	usage       bool     // the client asked for usage
	running     bool     // the client asked for usage in every event
	timings     bool     // the client asked for llama.cpp's timings in every event
	mayAsk      bool     // the request is a JSON object for an OpenAI route, so usage can be asked for
	hasOptions  bool     // the request has stream_options
	greedy      bool     // the temperature is 0
	streams     bool     // the client asked for a stream
	stateful    bool     // the pod holds state for the request, or the body is unknown
	endsOnText  bool     // the last token of a whole response may have text
	stops       stops
	prompt      []byte // raw JSON
	whole       bool   // the assembled response starts with the prompt
	wantsFinish bool   // the client expects a finish reason
}

// parseRequest parses a body, and sets reason if it cannot be resumed.
func parseRequest(p Profile, unary bool, body []byte) *request {
	r := &request{profile: p, dialect: p.dialect, unary: unary, top: object{text: body}}
	if p.dialect == nil {
		r.refuse(ReasonOff, "", false)
		return r
	}
	r.stops.kept = p.dialect.kept
	top, ok := parseObject(body)
	r.stateful = !ok || !isUnset(top.value("previous_response_id")) || !isUnset(top.value("conversation")) || !isUnset(top.value("background"))
	r.endsOnText = !ok || !isEmpty(top.value(p.dialect.stops)) || !isUnset(top.value("include_stop_str_in_output"))
	if !ok {
		r.refuse(ReasonBody, "", false)
		return r
	}
	r.top = top
	r.mayAsk, r.hasOptions = p.dialect.choices && len(top.members) > 0, top.value(streamOptions) != nil
	r.timings = string(top.value(timingsPerToken)) == "true"
	temperature, err := strconv.ParseFloat(string(top.value("temperature")), 64)
	r.greedy = err == nil && temperature == 0
	r.readLevels()
	r.readAll()
	r.wantsFinish = p.dialect.probed() || p.dialect.hasReturnInputs && string(r.value(returnPrefix+p.dialect.finish)) == "true"
	r.readPrompt()
	r.readLimit()
	r.readStops()
	return r
}

// refuse disables resumption. If it is called repeatedly, the first reason is
// kept.
func (r *request) refuse(why Reason, detail string, foldable bool) {
	if r.reason == "" {
		r.reason, r.detail = why, detail
	}
	r.opaque = r.opaque || !foldable
	switch why {
	case ReasonChoices, ReasonBeams, ReasonPrompt, ReasonBody, ReasonUnknown:
		r.many = true
	}
}

// readLevels parses the nested parameter objects.
func (r *request) readLevels() {
	if raw := r.top.value(r.dialect.nested); raw != nil && r.dialect.nested != "" {
		nested, ok := parseObject(raw)
		if !ok {
			r.refuse(ReasonBody, r.dialect.nested, false)
			return
		}
		r.nested = &nested
	}
	if raw := r.value(r.dialect.sampling); raw != nil && r.dialect.sampling != "" {
		text, _ := asString(raw)
		sampling, ok := parseObject([]byte(text))
		if !ok {
			r.refuse(ReasonBody, r.dialect.sampling, false)
			return
		}
		r.sampling = &sampling
	}
}

// levels returns the top-level object and any nested ones.
func (r *request) levels() []*object {
	list := []*object{&r.top}
	for _, o := range []*object{r.nested, r.sampling} {
		if o != nil {
			list = append(list, o)
		}
	}
	return list
}

// value looks up a key at the top level, then in "parameters".
func (r *request) value(name string) []byte {
	raw := r.top.value(name)
	if raw == nil && r.nested != nil {
		raw = r.nested.value(name)
	}
	return raw
}

// sampled looks up a sampling parameter. If "sampling_parameters" is present, other levels are
// ignored.
func (r *request) sampled(name string) []byte {
	if r.sampling != nil {
		return r.sampling.value(name)
	}
	return r.value(name)
}

// readAll checks every key against the parameter table.
func (r *request) readAll() {
	seen := make(map[string]bool)
	for _, level := range r.levels() {
		for _, m := range level.members {
			if level != r.sampling && seen[m.name()] {
				r.refuse(ReasonBody, m.name(), false)
			}
			seen[m.name()] = true
			raw := level.text[m.at:m.to]
			switch m.name() {
			case r.dialect.prompt, r.dialect.limit, r.dialect.stops, r.dialect.sampling:
				// These keys are parsed by other methods.
			case r.dialect.nested:
				if level != &r.top {
					r.refuse(ReasonUnknown, m.name(), false)
				}
			default:
				r.readOne(m.name(), raw)
			}
		}
	}
	if r.streams = string(r.value(r.dialect.stream)) == "true"; !r.unary && !r.streams {
		r.refuse(ReasonUnary, "", false)
	}
	if r.dialect.echoes && string(r.value(r.dialect.exclude)) != "true" {
		r.refuse(ReasonEcho, r.dialect.exclude, false)
	}
}

func (r *request) readOne(name string, raw []byte) {
	if r.dialect.choices && r.readOpenAI(name, raw) {
		return
	}
	if r.dialect.blocks != nil {
		if why, known := r.dialect.blocks.judge(name, raw); known {
			if why != "" {
				r.refuse(why, name, false)
			}
			return
		}
	}
	p, known := parameter(r.profile.Name, name)
	switch {
	case !known:
		r.refuse(ReasonUnknown, name, false)
	case p.Reason == "" && (raw[0] == '{' || raw[0] == '[' && !p.list):
		r.refuse(ReasonBody, name, false)
	case p.Reason == "":
	case r.unary && name == "stream":
		// With "stream" set, the model may send several responses. Let Triton's generate handle that.
		if string(raw) != "false" {
			r.refuse(ReasonUnary, "", false)
		}
	case r.unary && name == r.dialect.exclude:
		if string(raw) != "true" && string(raw) != "false" {
			r.refuse(ReasonBody, name, false)
		}
	case p.Reason == ReasonBias && r.hasNoWords(raw):
	case !p.isNeutral(raw):
		r.refuse(p.Reason, name, p.foldable)
	}
}

// unless returns why, or "" if the parameter is harmless.
func unless(harmless bool, why Reason) Reason {
	if harmless {
		return ""
	}
	return why
}

func (r *request) readPrompt() {
	r.prompt = r.value(r.dialect.prompt)
	if r.dialect.converses() {
		r.readMessages()
	} else if _, ok := asString(r.prompt); !ok {
		r.refuse(ReasonPrompt, "", false)
	}
	r.whole = r.unary && r.dialect.exclude != "" && string(r.value(r.dialect.exclude)) != "true"
}

func (r *request) readLimit() {
	for _, name := range []string{r.dialect.limit, chatLimit} {
		raw := r.sampled(name)
		if raw == nil || string(raw) == "null" {
			continue
		}
		n, _ := asCount(bytes.Trim(raw, `"`))
		if n < 1 || r.limit != 0 && r.limit != n {
			r.refuse(ReasonLimit, name, true)
		}
		r.limit, r.limits = n, append(r.limits, name)
	}
	if r.limits == nil {
		r.limits = []string{r.dialect.limit}
		if !r.dialect.probed() { // for OpenAI, the default limit depends on the engine; see ServedBy
			r.refuse(ReasonLimit, r.dialect.limit, true)
		}
	}
}

func (r *request) readStops() {
	raw := r.sampled(r.dialect.stops)
	if raw == nil || string(raw) == "null" || r.hasNoWords(raw) {
		return
	}
	list, ok := asStrings(raw)
	for _, stop := range list {
		ok = ok && stop != "" && len(stop) <= maxStop
	}
	if !ok || len(list) > maxStops {
		r.refuse(ReasonStops, r.dialect.stops, true)
		return
	}
	r.stops.list = list
}

// hasNoWords reports whether a value is TensorRT-LLM's way to give no words: an empty string, alone or in a list.
func (r *request) hasNoWords(raw []byte) bool {
	if r.profile.Name != trtllm {
		return false
	}
	words, ok := asStrings(raw)
	return ok && strings.Join(words, "") == ""
}

// asStrings decodes a string or a list of strings.
func asStrings(raw []byte) ([]string, bool) {
	if one, ok := asString(raw); ok {
		return []string{one}, true
	}
	if raw[0] != '[' {
		return nil, false
	}
	var list []string
	for at := jsontext.SkipSpace(raw, 1); raw[at] != ']'; at = jsontext.SkipSpace(raw, at) {
		if raw[at] == ',' {
			at = jsontext.SkipSpace(raw, at+1)
		}
		end := jsontext.SkipValue(raw, at)
		one, ok := asString(raw[at:end])
		if !ok || len(list) > maxStops {
			return nil, false
		}
		list = append(list, one)
		at = end
	}
	return list, true
}

// missingFields returns the event fields that resumption or billing needs and the client did not request.
func (r *request) missingFields() []string {
	var needed, missing []string
	switch d := r.dialect; {
	case d == nil, r.profile.Uncounted:
	case r.reason == "" && d.hasReturnInputs:
		needed = []string{d.finish, d.tokens, d.input}
	case r.profile.Counted && !r.many:
		needed = []string{d.tokens, d.input}
	}
	for _, field := range needed {
		if field != "" && string(r.value(returnPrefix+field)) != "true" {
			missing = append(missing, field)
		}
	}
	return missing
}

// first returns the body for the first pod: the client's, plus the inputs that resumption
// needs.
func (r *request) first() []byte {
	var changes []change
	for _, field := range r.missingFields() {
		changes = append(changes, change{returnPrefix + field, []byte("true")})
	}
	if r.unary {
		changes = append(changes, change{"stream", []byte("true")})
		if r.dialect.exclude != "" && string(r.value(r.dialect.exclude)) == "false" {
			changes = append(changes, change{r.dialect.exclude, []byte("true")})
		}
	}
	return r.with(changes, nil)
}

// continued returns the body for the next pod. p is the output to append to the prompt, and
// remaining is the new token limit, or 0 for none.
func (r *request) continued(p prefill, remaining int, extra ...change) []byte {
	changes := append(r.prefill(p), extra...)
	var sampling []change
	for _, name := range r.limits {
		limit := change{name, count(remaining)}
		if raw := r.sampled(name); raw != nil && raw[0] == '"' {
			limit.value = appendQuoted(nil, string(limit.value))
		}
		switch {
		case remaining == 0:
		case r.sampling != nil:
			sampling = append(sampling, limit)
		default:
			changes = append(changes, limit)
		}
	}
	if r.dialect.exclude != "" {
		changes = append(changes, change{r.dialect.exclude, []byte("true")})
	}
	if r.unary {
		changes = append(changes, change{"stream", []byte("true")})
	}
	for _, field := range r.missingFields() {
		changes = append(changes, change{returnPrefix + field, []byte("true")})
	}
	return r.with(changes, sampling)
}

// with returns the body with each change applied where the client put that key, or else at the
// top level.
func (r *request) with(changes, sampling []change) []byte {
	if r.sampling != nil && len(sampling) > 0 {
		text := appendQuoted(nil, string(r.sampling.with(sampling...)))
		changes = append(changes, change{r.dialect.sampling, text})
	}
	var top, nested []change
	for _, c := range changes {
		if r.nested != nil && r.nested.find(c.name) >= 0 {
			nested = append(nested, c)
		} else {
			top = append(top, c)
		}
	}
	if len(nested) > 0 {
		top = append(top, change{r.dialect.nested, r.nested.with(nested...)})
	}
	return r.top.with(top...)
}

// forget frees the body once it will not be resent. It keeps the prompt if the response must
// echo it.
func (r *request) forget() {
	r.top, r.nested, r.sampling = object{}, nil, nil
	if !r.whole {
		r.prompt = nil
	}
}

// label returns a client-supplied name if it is short and valid enough to log, or "".
func label(name string) string {
	if len(name) > 64 || !utf8.ValidString(name) {
		return ""
	}
	return name
}
