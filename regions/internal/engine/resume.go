package engine

// Resumes reports whether the engine can continue a chat or, if chat is false, a
// completion. declared means that the operator has configured a profile for it,
// which decides where the engine's name does not.
func (e Engine) Resumes(chat, declared bool) bool {
	switch {
	case e.ContinuesChat:
		return true
	case chat:
		return declared && (e.Name == Generic || e.Name == NIM)
	default:
		return declared || e.Name == TRTLLM || e.Name == NIM
	}
}

// UnlimitedByDefault reports whether a chat or, if chat is false, a completion
// without a token limit runs until the model stops or its context is full.
func (e Engine) UnlimitedByDefault(chat bool) bool {
	return e.Name == LlamaCPP || chat && (e.Name == VLLM || e.Name == SGLang)
}
