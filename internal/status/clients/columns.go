package clients

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// maxModels is the number of models that directors accept in a page. The last is unnamed, and stands for all others.
const maxModels = 256

// columns assigns the indexes of a table's request counts to the busiest models.
type columns struct {
	names    []core.ModelName
	index    map[core.ModelName]int
	requests map[core.ModelName]int // of each model since the last review
	reviewed time.Time
}

// count records a request, and returns the index of its model.
func (c *columns) count(name core.ModelName) int {
	if c.index == nil {
		c.index, c.requests = map[core.ModelName]int{}, map[core.ModelName]int{}
	}
	i, named := c.index[name]
	if named || len(c.requests) < roster.MaxNames || c.requests[name] > 0 {
		c.requests[name]++
	}
	if !named && len(c.names) >= maxModels-1 {
		name = ""
		i, named = c.index[name]
	}
	if !named {
		i = len(c.names)
		c.names, c.index[name] = append(c.names, name), i
	}
	return i
}

// review gives the indexes of the least busy models to unnamed ones that are over twice as busy, and returns those
// indexes. It does so once in a [HalfLife].
func (c *columns) review(now time.Time) (reassigned []int) {
	if now.Sub(c.reviewed) < HalfLife {
		return nil
	}
	c.reviewed = now
	defer clear(c.requests)
	if len(c.names) < maxModels {
		return nil
	}
	byRequests := func(a, b core.ModelName) int {
		return cmp.Or(cmp.Compare(c.requests[a], c.requests[b]), cmp.Compare(a, b))
	}
	named := slices.DeleteFunc(slices.SortedFunc(slices.Values(c.names), byRequests), func(name core.ModelName) bool { return name == "" })
	for _, name := range slices.Backward(slices.SortedFunc(maps.Keys(c.requests), byRequests)) {
		if _, has := c.index[name]; has {
			continue
		}
		if len(named) == 0 || c.requests[name] <= 2*c.requests[named[0]] {
			break
		}
		i := c.index[named[0]]
		delete(c.index, named[0])
		c.names[i], c.index[name] = name, i
		named, reassigned = named[1:], append(reassigned, i)
	}
	return reassigned
}
