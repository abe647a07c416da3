package answer

import (
	"encoding/json"
	"strings"
)

// hasOutput reports whether an event's data shows that the model has run. Engines
// send role chunks and announcements earlier. Unknown formats count as output.
func hasOutput(data []byte) bool {
	var e struct {
		Type    string `json:"type"`
		Error   any    `json:"error"`
		Choices []struct {
			Text   string         `json:"text"`
			Finish string         `json:"finish_reason"`
			Delta  map[string]any `json:"delta"`
		} `json:"choices"`
	}
	if json.Unmarshal(data, &e) != nil {
		return len(data) > 0
	}
	switch e.Type {
	case "ping", "error", "message_start", "content_block_start",
		"response.created", "response.queued", "response.in_progress", "response.failed":
		return false
	}
	if e.Error != nil || strings.HasSuffix(e.Type, ".added") {
		return false
	}
	for _, c := range e.Choices {
		if c.Text != "" || c.Finish != "" {
			return true
		}
		for name, v := range c.Delta {
			if list, ok := v.([]any); name != "role" && v != nil && v != "" && (!ok || len(list) > 0) {
				return true
			}
		}
	}
	return e.Choices == nil
}
