package answer

import (
	"bytes"

	"github.com/rhumb-lb/rhumb/internal/formats/sse"
)

// Fork returns an Answer that goes on from the same point with another pod, or nil for [Calls]. The two may then be used
// by different goroutines.
func Fork(from Answer) Answer {
	switch a := from.(type) {
	case *Events:
		fork := *a
		fork.session, fork.split = a.session.Fork(), sse.NewSplitter(maxPart)
		fork.IsFromPod, fork.spare, fork.preamble = nil, nil, nil
		fork.last.held = bytes.Clone(a.last.held)
		return &fork
	case *Object:
		fork := *a
		fork.gather, fork.split = a.gather.Fork(), sse.NewSplitter(maxPart)
		return &fork
	case *relay:
		return &relay{Payload: a.Payload, audio: a.audio, split: sse.NewSplitter(maxPart)}
	case *lines:
		return &lines{Payload: a.Payload}
	default:
		return nil
	}
}
