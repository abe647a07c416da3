package redirect

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestOnlyRoutedHostsMayHaveSeveralLabels(t *testing.T) {
	h := &Handler{zone: "inference.test"}
	h.opts.Labels = func(label string) (core.ModelName, bool) { return "llama", label == "chat.eu" }
	for host, want := range map[string]core.ModelName{"Chat.EU.inference.test:443": "llama", "eu.route.inference.test": ""} {
		if got, _ := h.hostModel(host); got != want {
			t.Errorf("%s selects the model %q, want %q", host, got, want)
		}
	}
}
