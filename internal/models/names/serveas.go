package names

import (
	"errors"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// ParseServeAs parses the setting serve_as: NAME or OWN=NAME. See [core.Pod.ServeAs].
func ParseServeAs(text string) (own, served core.ModelName, err error) {
	before, after, hasOwn := strings.Cut(text, "=")
	if !hasOwn {
		after = before
	}
	if !core.ModelName(before).Valid() || !core.ModelName(after).Valid() {
		return "", "", errors.New("serve_as must be a model name, or the pod's own name and that name, like ensemble=llama")
	}
	if hasOwn {
		own = core.ModelName(before)
	}
	return own, core.ModelName(after), nil
}
