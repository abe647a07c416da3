package engine

// Generation describes an engine's chats or completions.
type Generation struct {
	// Continues says whether the engine continues an interrupted response. For a chat, that is a final assistant
	// message in a request with continue_final_message and add_generation_prompt: false.
	Continues Support
	// Unlimited reports that a request without a token limit runs until the model stops or its context is full.
	Unlimited bool
}

// Support says whether an engine has a feature.
type Support uint8

// The degrees of support.
const (
	IfDeclared Support = iota // only the operator can tell
	Always
	Never
)

func (e *Engine) generation(chat bool) Generation {
	if chat {
		return e.Chat
	}
	return e.Completion
}

// Resumes reports whether the engine can continue an interrupted chat or, if chat is false, a
// completion. declared means that the operator has configured a resume profile.
func (e Engine) Resumes(chat, declared bool) bool {
	if chat && e.Name == "" {
		return false
	}
	support := e.generation(chat).Continues
	return support == Always || support == IfDeclared && declared
}

// UnlimitedByDefault reports whether a chat or, if chat is false, a completion
// without a token limit runs until the model stops or its context is full.
func (e Engine) UnlimitedByDefault(chat bool) bool { return e.generation(chat).Unlimited }
