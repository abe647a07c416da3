package regionloss

import (
	"slices"

	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

// Part is a share of a model's load that only some regions can serve.
type Part struct {
	What    string // one of its uses
	Regions []int  // indices into Case.Regions
	Share   float64
}

// Parts divides the load that still has a region. The last part is the one that every region can serve.
func (c *Case) Parts() (parts []Part) {
	free := Part{What: mark.Name(c.Model)}
	for i := range c.Regions {
		free.Regions = append(free.Regions, i)
	}
	var listed float64
	for i := range c.Uses {
		u := &c.Uses[i]
		listed += u.Share
		able := c.indices(u)
		same := slices.IndexFunc(parts, func(p Part) bool { return slices.Equal(p.Regions, able) })
		switch {
		case u.Share == 0, c.strands(u):
		case len(able) == len(c.Regions), len(able) == 0: // the clients of an adapter that is gone may use another
			free.Share += u.Share
		case same >= 0:
			parts[same].Share = min(1, parts[same].Share+u.Share)
		default:
			parts = append(parts, Part{u.What, able, u.Share})
		}
	}
	free.Share = max(0, min(free.Share+max(0, 1-listed), 1-shareOf(parts)))
	return append(parts, free)
}

// indices returns the remaining regions that can serve a use.
func (c *Case) indices(u *requirements.Use) (out []int) {
	for i := range c.Regions {
		if slices.Contains(u.Regions, c.Regions[i].Name) {
			out = append(out, i)
		}
	}
	return out
}

// confinedTo returns the share of the load that no other than the given regions can serve.
func confinedTo(parts []Part, regions []int) float64 {
	isOutside := func(region int) bool { return !slices.Contains(regions, region) }
	return shareOf(slices.DeleteFunc(slices.Clone(parts), func(p Part) bool { return slices.ContainsFunc(p.Regions, isOutside) }))
}

func shareOf(parts []Part) (sum float64) {
	for _, p := range parts {
		sum += p.Share
	}
	return sum
}

// DemandOf returns the parts as a demand whose unit is the model's whole load.
func DemandOf(parts []Part) *Demand {
	var d Demand
	for _, p := range parts {
		d.Add(p.Regions, p.Share)
	}
	return &d
}
