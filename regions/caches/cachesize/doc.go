// Package cachesize finds how many tokens a pod's prefix cache really keeps. The size that an engine reports is only a first guess:
// with sliding-window layers, it can be a third of the real size, or eight times that.
//
// Engines evict the text that was used longest ago. The depth of a text is the number of tokens that the pod has used since it last
// used that text, and the text is a hit if its depth is below the cache's size. A [Meter] works out the depth of each text that
// a pod is sent again (recency.go), and reads the engine's count of hits. The hits prove that the cache reaches some depth, and the
// misses show where it ends (window.go), unless deep text hits as often as shallow text (pending.go).
// An [Estimate] holds both results for all pods that report the same size.
//
// The package has no clock, lock or I/O. Judge a change with "make scorecard".
package cachesize
