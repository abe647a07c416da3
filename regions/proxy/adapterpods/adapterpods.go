// Package adapterpods lets a queued request for a LoRA adapter use the pods that get the adapter while it waits.
package adapterpods

import (
	"context"

	"github.com/rhumb-lb/rhumb/regions"
)

// Finder returns the pods that have an adapter, or nil if the region does not know it.
type Finder func(adapter regions.ModelName) []regions.PodID

type finderKey struct{}

// NewContext returns the context for a request that may use any pod with its adapter.
func NewContext(ctx context.Context, find Finder) context.Context {
	return context.WithValue(ctx, finderKey{}, find)
}

// Refresh updates the pods of a request, unless it needs state that one of them holds.
func Refresh(ctx context.Context, req *regions.Request) {
	if req.Adapter == "" || req.State.ID != "" {
		return
	}
	if find, ok := ctx.Value(finderKey{}).(Finder); ok {
		if pods := find(req.Adapter); pods != nil {
			req.Pods = pods
		}
	}
}
