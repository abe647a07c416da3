// Package ollama describes Ollama's own API, which the gateway passes to Ollama pods without translation.
package ollama

// The paths that go to one pod. OldEmbedPath takes a single text.
const (
	ChatPath     = "/api/chat"
	GeneratePath = "/api/generate"
	EmbedPath    = "/api/embed"
	OldEmbedPath = "/api/embeddings"
	ShowPath     = "/api/show"
)

// The paths that describe a server, and so are answered for all pods together.
const (
	TagsPath    = "/api/tags"
	RunningPath = "/api/ps"
	VersionPath = "/api/version"
)

// StreamType is the media type of a stream, which has one JSON object a line.
const StreamType = "application/x-ndjson"

// Generates reports whether a path generates text. It streams unless the request says otherwise.
func Generates(path string) bool { return path == ChatPath || path == GeneratePath }

// Purpose is what a path of the API is for.
type Purpose uint8

// The purposes. The zero value is that of any other path.
const (
	Chat Purpose = iota + 1
	Complete
	Embed
	DescribeModel
	ListModels
	DescribeServer
)

// PurposeOf returns the purpose of one of the paths above, or 0.
func PurposeOf(path string) Purpose {
	switch path {
	case ChatPath:
		return Chat
	case GeneratePath:
		return Complete
	case EmbedPath, OldEmbedPath:
		return Embed
	case ShowPath:
		return DescribeModel
	case TagsPath, RunningPath:
		return ListModels
	case VersionPath:
		return DescribeServer
	default:
		return 0
	}
}

// Has reports whether a path is one of those above.
func Has(path string) bool { return PurposeOf(path) != 0 }

// Administers reports whether a path changes the models that a server has.
func Administers(path string) bool {
	switch path {
	case "/api/pull", "/api/push", "/api/create", "/api/copy", "/api/delete":
		return true
	default:
		return false
	}
}
