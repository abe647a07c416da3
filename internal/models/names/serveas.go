package names

import (
	"errors"
	"strings"

	"github.com/rhumb-lb/rhumb/regions"
)

// ParseServeAs parses the setting serve_as: NAME or OWN=NAME. See [regions.Pod.ServeAs].
func ParseServeAs(text string) (own, served regions.ModelName, err error) {
	before, after, hasOwn := strings.Cut(text, "=")
	if !hasOwn {
		after = before
	}
	if !regions.ModelName(before).Valid() || !regions.ModelName(after).Valid() {
		return "", "", errors.New("serve_as must be a model name, or the pod's own name and that name, like ensemble=llama")
	}
	if hasOwn {
		own = regions.ModelName(before)
	}
	return own, regions.ModelName(after), nil
}
