package usagesum

import (
	"strings"
	"testing"
)

func TestUnreadableUsageFilesGetTheirCause(t *testing.T) {
	const record = `{"time":"2026-12-01T10:00:00Z","outcome":"ok","input_tokens":5}`
	for text, want := range map[string]string{
		"[" + record + "]":                       "JSON array",
		record + "\r" + record + "\r":            "carriage returns",
		strings.Replace(record, "5}", `"5"}`, 1): "input_tokens is a JSON string",
		strings.Replace(record, "T10", " 10", 1): "write times like",
		"BZh9":                                   "uncompressed",
	} {
		if got := diagnose([]byte(text)); !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
