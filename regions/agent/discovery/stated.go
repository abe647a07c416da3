package discovery

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// applyFragment sets what the fragment of a pod's URL states. Errors do not quote it, since it may be part of a password.
func applyFragment(pod *core.Pod, fragment string) (err error) {
	if fragment == "" {
		return nil
	}
	for setting := range strings.SplitSeq(fragment, "&") {
		switch key, value, _ := strings.Cut(setting, "="); {
		case key == "engine" && pod.Engine == "":
			pod.Engine, err = value, validateEngine(value)
		case key == "serve_as" && pod.ServeAs == "":
			pod.OwnName, pod.ServeAs, err = names.ParseServeAs(value)
		default:
			err = errors.New("the URL's fragment may set only engine and serve_as, once each, like #engine=vllm&serve_as=llama; percent-encode a password")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func validateEngine(name string) error {
	if known := engine.Statable(); !slices.Contains(known, name) {
		return fmt.Errorf("the engine must be one of %s", strings.Join(known, ", "))
	}
	return nil
}
