// Package engine describes how inference servers differ.
package engine

// Engine is one kind of inference server. The zero value is a server that has
// not been identified.
type Engine struct {
	// Name identifies the engine in configuration, logs and the admin API.
	Name string
	// ContinuesChat reports that the engine continues a final assistant message
	// when a request has continue_final_message and add_generation_prompt: false.
	ContinuesChat bool
	// IgnoresDisconnect reports that the OpenAI port keeps generating after its
	// client has disconnected.
	IgnoresDisconnect bool
}

// Engine names.
const (
	Triton   = "triton"
	VLLM     = "vllm"
	SGLang   = "sglang"
	TRTLLM   = "trtllm-serve"
	NIM      = "nim"
	LlamaCPP = "llama.cpp"
	Generic  = "openai" // any other OpenAI-compatible server
)

var engines = []Engine{
	{Name: Triton, IgnoresDisconnect: true},
	{Name: VLLM, ContinuesChat: true},
	{Name: SGLang, ContinuesChat: true},
	{Name: TRTLLM},
	{Name: NIM},
	{Name: LlamaCPP, ContinuesChat: true},
	{Name: Generic},
}

// Named returns the engine with the given name, or the zero Engine.
func Named(name string) Engine {
	for _, e := range engines {
		if e.Name == name {
			return e
		}
	}
	return Engine{}
}
