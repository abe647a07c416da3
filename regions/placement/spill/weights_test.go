package spill

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

func TestTargetsFollowARolloutOfOtherWeights(t *testing.T) {
	source := func(region core.RegionID, path string) names.Source {
		models := []listing.Model{{Name: "llama", Weights: []listing.Weights{{Path: path}}}}
		return names.Source{Region: region, Listing: &listing.Listing{Models: models}, Described: true}
	}
	var table *names.Table
	s := usAgent("us/a", known(nil))
	s.opts.Names = func() *names.Table { return table }
	req := core.Query{Request: core.Request{Model: "llama"}}
	for _, step := range []struct {
		path    string
		isOther bool
	}{{"/mnt/eu/llama", false}, {"/mnt/eu/llama-awq", true}, {"/mnt/eu/llama", false}} {
		table = names.Build(names.Sources{Agents: []names.Source{source("eu", step.path), source("us", "/data/llama")}}, epoch)
		s.DescribeTraffic(epoch, nil)
		if eu := describeEU(s, epoch, req); eu.OtherWeights != step.isOther || s.Rooms(epoch, &req)[0].OtherWeights != step.isOther {
			t.Errorf("%s: got %+v", step.path, eu)
		}
		if s.isLinkedLocked(epoch, s.scopeOf(&req)) == step.isOther {
			t.Errorf("%s: want requests to be portable only to the same weights", step.path)
		}
		if _, ok := s.Spill(epoch, req, false); !ok {
			t.Errorf("%s: the region takes no overflow", step.path)
		}
	}
}
