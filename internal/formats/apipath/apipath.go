// Package apipath lists the paths at which a pod's OpenAI port takes POST requests from clients. Gateways forward them,
// directors redirect them, and agents know a server for inference by them.
package apipath

import (
	"maps"
	"slices"
)

// Kind is what a path asks of a model. It is the name of the route in logs and metrics.
type Kind string

// The kinds of paths.
const (
	Chat        Kind = "chat"
	Completions Kind = "completions"
	Responses   Kind = "responses"
	Messages    Kind = "messages"
	Decisions   Kind = "decisions"
	Embeddings  Kind = "embeddings"
	Rerank      Kind = "rerank"
	Classify    Kind = "classify"
	Audio       Kind = "audio"
	Images      Kind = "images"
	Tokenize    Kind = "tokenize"
)

// Path describes one path.
type Path struct {
	Kind Kind
	// MayBeExtra reports that an operator may list the path as an extra path, because some servers use it in another way.
	// The gateway then assumes nothing about it.
	MayBeExtra bool
}

// TEI is Text Embeddings Inference.
var paths = map[string]Path{
	"/v1/chat/completions":  {Chat, false},
	"/v1/completions":       {Completions, false},
	"/v1/responses":         {Responses, false},
	"/v1/responses/compact": {Responses, true},
	"/v1/messages":          {Messages, false},
	"/v1/systemone":         {Decisions, true},
	"/v1/decisions":         {Decisions, true},

	"/v1/embeddings":    {Embeddings, false},
	"/embeddings":       {Embeddings, true}, // Infinity, TEI and llama.cpp
	"/embeddings_image": {Embeddings, true}, // Infinity
	"/embeddings_audio": {Embeddings, true},
	"/embed":            {Embeddings, true}, // TEI
	"/embed_all":        {Embeddings, true},
	"/embed_sparse":     {Embeddings, true},

	"/rerank":      {Rerank, false},
	"/v1/rerank":   {Rerank, false},
	"/v2/rerank":   {Rerank, false},
	"/v1/ranking":  {Rerank, true},   // NIM
	"/similarity":  {Rerank, true},   // TEI
	"/predict":     {Classify, true}, // TEI
	"/classify":    {Classify, true}, // Infinity and vLLM
	"/v1/classify": {Classify, true},

	"/v1/audio/transcriptions": {Audio, false},
	"/v1/audio/translations":   {Audio, false},
	"/v1/audio/speech":         {Audio, false},
	"/v1/images/generations":   {Images, true},
	"/v1/images/edits":         {Images, true},
	"/v1/images/variations":    {Images, true},

	"/tokenize":                  {Tokenize, false},
	"/detokenize":                {Tokenize, false},
	"/decode":                    {Tokenize, true}, // TEI
	"/v1/tokenize":               {Tokenize, false},
	"/v1/detokenize":             {Tokenize, false},
	"/v1/messages/count_tokens":  {Tokenize, false},
	"/v1/responses/input_tokens": {Tokenize, false},
}

// The paths of GET requests that belong to the same APIs, and do not begin with /v1.
const (
	// Models is the model list of a server whose paths lack /v1.
	Models = "/models"
	// Info is where TEI describes its model.
	Info = "/info"
)

// UnknownText is the error message for a path that is not served.
const UnknownText = "Not Found; the operator can allow POST requests to further paths in agent.extra_paths"

// Of describes a path. The Kind is empty if the path is not listed.
func Of(path string) Path { return paths[path] }

// Has reports whether a path is listed, or is Models or Info.
func Has(path string) bool { return Of(path).Kind != "" || path == Models || path == Info }

// All returns the listed paths in sorted order.
func All() []string { return slices.Sorted(maps.Keys(paths)) }
