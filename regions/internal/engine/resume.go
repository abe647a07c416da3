package engine

// Resumes reports whether the engine can continue an interrupted chat or, if chat is false, a
// completion. declared means that the operator has configured a resume profile. It matters only
// when support cannot be inferred from the engine's name.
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
