package discovery

import (
	"context"
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// Static is a [Source] with a fixed list of pods.
type Static struct {
	pods []regions.Pod
}

// NewStatic returns a source for a copy of pods, which must pass [Validate].
func NewStatic(pods []regions.Pod) (*Static, error) {
	if err := Validate(pods); err != nil {
		return nil, fmt.Errorf("validate static pods: %w", err)
	}
	return &Static{pods: clone(pods)}, nil
}

// Run emits the pods once and blocks until ctx is done. It returns nil.
func (s *Static) Run(ctx context.Context, emit func([]regions.Pod)) error {
	emit(clone(s.pods))
	<-ctx.Done()
	return nil
}

// clone returns a deep copy of pods, which the receiver may keep and modify.
func clone(pods []regions.Pod) []regions.Pod {
	out := slices.Clone(pods)
	for i := range out {
		out[i].Models = slices.Clone(out[i].Models)
	}
	return out
}
