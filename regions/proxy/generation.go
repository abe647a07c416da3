package proxy

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/transport/heads"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// The paths of the OpenAI port whose streams can be resumed.
const (
	completionsPath = "/v1/completions"
	chatPath        = "/v1/chat/completions"
	messagesPath    = "/v1/messages"
	responsesPath   = "/v1/responses"
)

// generations holds the API and the stream format of each of those paths.
var generations = map[string]struct {
	api     engine.API
	profile resume.Profile
}{
	completionsPath: {engine.CompletionsAPI, resume.OpenAI()},
	chatPath:        {engine.ChatAPI, resume.Chat()},
	messagesPath:    {engine.MessagesAPI, resume.Messages()},
	responsesPath:   {engine.ResponsesAPI, resume.Responses()},
}

// supportOf returns what the named engine can do to continue the request's response.
func (x *exchange) supportOf(name string) resume.Support {
	e := engine.Named(name)
	api := generations[x.in.URL.Path].api
	declared := x.route.Profile.Name == resume.OpenAI().Name || api == engine.CompletionsAPI && x.route.Profile.Name != ""
	continues := e.Resumes(api, declared)
	repeats := !continues && api != engine.CompletionsAPI && e.Resumes(engine.ChatAPI, declared)
	hasChoices := api == engine.ChatAPI || api == engine.CompletionsAPI
	mustFinish := hasChoices && e.SendsFinishReasons
	return resume.Support{
		Continues: continues || repeats, Repeats: repeats, Reasoning: e.ContinuesReasoning,
		Unlimited: e.Generation(api).Unlimited, HidesAborts: e.Generation(api).HidesAborts || mustFinish,
	}
}

// toolCallsHeader is the request header that overrides [Route.WholeCalls].
const toolCallsHeader, wholeCalls, streamedCalls = "Rhumb-Tool-Calls", "whole", "stream"

// checkToolCalls rejects an unknown value of toolCallsHeader.
func checkToolCalls(h http.Header) error {
	switch strings.ToLower(heads.Get(h, toolCallsHeader)) {
	case "", wholeCalls, streamedCalls:
		return nil
	default:
		return headerError(http.StatusBadRequest, "the "+toolCallsHeader+" header must be "+wholeCalls+" or "+streamedCalls)
	}
}

// toolCalls returns how the request's tool calls are to be delivered, or "" if nobody has chosen.
func (x *exchange) toolCalls() string {
	configured := ""
	if x.route.WholeCalls {
		configured = wholeCalls
	}
	return cmp.Or(strings.ToLower(heads.Get(x.in.Header, toolCallsHeader)), configured)
}
