package engine

// API is an endpoint that generates text.
type API uint8

// The APIs whose streams can be resumed.
const (
	CompletionsAPI API = iota
	ChatAPI
	MessagesAPI
	ResponsesAPI
)

// Generation describes how an engine serves an API.
type Generation struct {
	// Continues says whether the engine continues an interrupted response. For a chat, that is a final assistant
	// message in a request with continue_final_message and add_generation_prompt: false. For the Messages API, it is
	// any final assistant message, and for the Responses API one whose status is incomplete.
	Continues Support
	// Unlimited reports that a request without a token limit runs until the model stops or its context is full.
	Unlimited bool
	// HidesAborts reports that a response that the engine has dropped ends like a whole one.
	HidesAborts bool
}

// Support says whether an engine has a feature.
type Support uint8

// The degrees of support.
const (
	IfDeclared Support = iota // only the operator can tell
	Always
	Never
)

// Generation returns the description of an API.
func (e Engine) Generation(api API) Generation {
	return [...]Generation{CompletionsAPI: e.Completion, ChatAPI: e.Chat, MessagesAPI: e.Messages, ResponsesAPI: e.Responses}[api]
}

// Resumes reports whether the engine can continue an interrupted response. declared means that the operator has
// configured a resume profile.
func (e Engine) Resumes(api API, declared bool) bool {
	if api != CompletionsAPI && (e.Name == "" || e.Chat.Continues == Never) { // the others are built on chats
		return false
	}
	support := e.Generation(api).Continues
	return support == Always || support == IfDeclared && declared
}
